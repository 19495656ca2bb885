import FoundationEssentials
import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Hooks", .tags(.slow), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct HookTests {
        /// Writes down how it was called; before a promotion, and to let go, it takes its time.
        private static let diary = """
            #!/bin/sh
            echo "$MATRIARCH_NODE $*" >> "$(dirname "$0")/calls"
            if [ "$1" = before-promote ]; then echo "$MATRIARCH_NODE ready" >> "$(dirname "$0")/calls"; fi
            [ "$*" = "role none" ] || exit 0
            sleep 0.5
            echo "$MATRIARCH_NODE let go" >> "$(dirname "$0")/calls"

            """

        @Test("A switchover calls the hook on both nodes, each in order, and the promotion waits for it")
        func order() throws {
            let cluster = try Arena.makeCluster()
            defer { _ = try? cluster.destroy() }
            let place = "\(cluster.nodes[0].directory)/../hooks"
            try FileManager.default.createDirectory(atPath: place, withIntermediateDirectories: true)
            chmod(place, 0o777)
            try Data(Self.diary.utf8).write(to: URL(filePath: "\(place)/hook"))
            chmod("\(place)/hook", 0o755)
            for node in cluster.nodes { try node.configure(["hook_command": "\(place)/hook"]) }
            try cluster.start()
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            let old = try cluster.primary()
            let new = cluster.others(than: old)[0]
            let before = calls(place).count
            try old.order("switchover", "--to", new.name)
            try cluster.until("both were told of their new roles", within: Arena.timeout) {
                let told = calls(place).dropFirst(before)
                return told.contains("\(old.name) role replica") && told.contains("\(new.name) role primary")
            }
            let told = calls(place).dropFirst(before)
            #expect(
                told.filter { $0.hasPrefix("\(new.name) ") }.suffix(4) == [
                    "\(new.name) before-promote", "\(new.name) ready", "\(new.name) after-promote",
                    "\(new.name) role primary",
                ], "\(told)")
            #expect(
                told.filter { $0.hasPrefix("\(old.name) ") } == [
                    "\(old.name) role none", "\(old.name) let go", "\(old.name) role replica",
                ],
                "\(told)")
            #expect(try old.stop() == .status(0))
            #expect(calls(place).last == "\(old.name) let go", "the agent ended before its hook")
        }

        private func calls(_ place: String) -> [String] {
            let text = (try? String(contentsOfFile: "\(place)/calls", encoding: .utf8)) ?? ""
            return text.split(separator: "\n").map(String.init)
        }

        @Test(
            "The example for a name has it lead to the newest primary", .tags(.clients),
            .requiresTools("named", "nsupdate", "dig"))
        func name() throws {
            let network = try Network(tag: "hook\(getpid() % 10_000)", nodes: 3)
            defer { network.destroy() }
            func words(_ number: Int, _ words: [String]) -> [String] {
                ["ip", "netns", "exec", network.ports[number].namespace] + words
            }
            let room = try TemporaryDirectory("dns")
            let key = try room.write(try Tool.run(["tsig-keygen", "herd"]), to: "key")
            try room.write(
                """
                $TTL 5
                @ SOA ns root 1 60 60 60 60
                @ NS ns
                ns A 10.77.0.1

                """, to: "zone")
            let settings = try room.write(
                """
                options {
                    directory "\(room.path)"; pid-file none; session-keyfile none;
                    listen-on { any; }; listen-on-v6 { none; }; recursion no; dnssec-validation no;
                };
                controls { };
                include "\(key)";
                zone "db.example.com" { type primary; file "zone"; allow-update { key herd; }; };

                """, to: "named.conf")
            let serving = words(0, ["named", "-g", "-c", settings])
            let server = try ChildProcess.spawn(
                executable: "/usr/bin/env", arguments: serving,
                standardOutput: .discard, standardError: .discard)
            defer {
                #expect(throws: Never.self) { try server.signal(SIGKILL) }
                _ = server.wait()
            }
            let address = network.ports[0].address
            func leads() throws -> String {
                try Tool.attempt(
                    words(1, ["dig", "+short", "+tries=1", "@\(address)", "primary.db.example.com"])
                )
                .output
            }
            func tell(_ node: String, _ role: String) throws {
                let variables = [
                    "env", "SERVER=\(address)", "NAME=primary.db.example.com", "KEY=\(key)",
                    "MATRIARCH_ADDRESS=\(node)",
                ]
                try Tool.run(words(1, variables + [SourceTree.root + "/etc/hooks/dns", "role", role]))
            }
            try waitUntil("the server answers") {
                try Tool.attempt(words(1, ["dig", "+short", "@\(address)", "ns.db.example.com"])).output
                    == "10.77.0.1\n"
            }
            for node in ["10.77.0.2", "10.77.0.3"] {
                try tell(node, "primary")
                #expect(try leads() == node + "\n")
            }
            try tell("10.77.0.2", "replica")
            #expect(try leads() == "10.77.0.3\n")
        }

        /// Three machines on a switch, and the script as it is in `etc`.
        @Test("The example for an address takes it over from a machine that is dead")
        func address() throws {
            let network = try Network(tag: "hook\(getpid() % 10_000)", nodes: 3)
            defer { network.destroy() }
            let client = network.ports[2].namespace
            func inside(_ namespace: String, _ words: [String]) throws -> String {
                try Tool.run(["ip", "netns", "exec", namespace] + words)
            }
            func tell(_ number: Int, _ role: String) throws {
                let script = SourceTree.root + "/etc/hooks/address"
                let settings = ["env", "ADDRESS=10.77.0.100/24", "DEVICE=herd0"]
                _ = try inside(network.ports[number].namespace, settings + [script, "role", role])
            }
            func neighbour() throws -> String {
                // Whatever answers at a closed port, the client knows then whose the address is.
                _ = try? inside(client, ["bash", "-c", "echo > /dev/tcp/10.77.0.100/9"])
                return try inside(client, ["ip", "neigh", "show", "10.77.0.100"])
            }
            func hardware(_ number: Int) throws -> String {
                let name = network.ports[number].namespace
                return try inside(name, ["cat", "/sys/class/net/herd0/address"]).filter { $0 != "\n" }
            }
            try tell(0, "primary")
            #expect(try neighbour().contains(hardware(0)))
            // Nobody tells the first: it is gone, and the client must find out by itself.
            try tell(1, "primary")
            #expect(try inside(client, ["ip", "neigh", "show", "10.77.0.100"]).contains(hardware(1)))
            try tell(0, "none")
            try tell(0, "none")
            #expect(try !inside(network.ports[0].namespace, ["ip", "address"]).contains("10.77.0.100"))
            #expect(try neighbour().contains(hardware(1)))
        }
    }
}
