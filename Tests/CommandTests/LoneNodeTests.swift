import FoundationEssentials
import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension BadInput {
    @Suite("What a running node owes its operator", .serialized, .requiresPostgres, .requiresCluster)
    struct LoneNodeTests {
        @Test(
            "A port in use is named with its setting, exit 78, before anything is made",
            arguments: ["postgres_port": 5433, "proxy_port": 5432, "http_port": 5500, "peer_port": 5501]
                as [String: UInt16])
        func portInUse(_ key: String, _ port: UInt16) throws {
            let lone = try LoneNode()
            let address = try #require(SocketAddress(host: lone.node.address, port: port))
            let taken = try Sockets.listen(on: address)
            defer { close(taken) }
            let (exit, words) = try lone.refusal()
            #expect(exit == .status(configurationExit))
            for word in [key, String(port), "in use"] { #expect(words.contains(word), "\(words)") }
            #expect(!Files.exists(lone.node.dataDirectory))
            #expect(lone.node.processes.isEmpty, "something was started all the same")
            try lone.cluster.destroy()
        }

        @Test("The command and GET /status answer with the same keys")
        func oneForm() throws {
            let lone = try LoneNode()
            try lone.node.start()
            try lone.cluster.until(lone.cluster.isWhole, within: LoneNode.timeout)
            let told = try lone.node.command("status", "--json").output
            let served = try lone.node.get("/status").body
            #expect(lone.keys(told) == lone.keys(served), "\(told)\n\(served)")
            #expect(lone.keys(told).contains("lag_seconds"))
            try lone.cluster.destroy()
        }

        @Test("Events and findings for programs: an object for each, and those that come later follow")
        func forPrograms() throws {
            struct Event: Decodable { let kind: String }
            struct Found: Decodable { let severity: String }
            let lone = try LoneNode()
            try lone.node.start()
            try lone.cluster.until(lone.cluster.isWhole, within: LoneNode.timeout)
            func kinds(_ words: String...) throws -> [String] {
                // One that follows is ended from outside.
                let all = ["timeout", "3", lone.cluster.programs["matriarch"], "events", "--json"] + words
                return try lone.node.run(all).output.split(separator: "\n").map { line in
                    try JSONDecoder().decode(Event.self, from: Data(line.utf8)).kind
                }
            }
            let told = try kinds()
            #expect(told.contains("founded") && told.contains("open"), "\(told)")
            #expect(try kinds("--follow").starts(with: told))
            let findings = try lone.node.command("doctor", "--json").output
            #expect(try !JSONDecoder().decode([Found].self, from: Data(findings.utf8)).isEmpty)
            // The history outlives the agent.
            #expect(try lone.node.stop() == .status(0))
            try lone.node.start()
            try lone.cluster.until(lone.cluster.isWhole, within: LoneNode.timeout)
            #expect(try kinds().starts(with: told))
            try lone.cluster.destroy()
        }

        @Test("Commands that change something answer programs with one value, whatever they wait for")
        func changesForPrograms() throws {
            struct Answer: Decodable { let verdict: String }
            let lone = try LoneNode()
            try lone.node.start()
            try lone.cluster.until(lone.cluster.isWhole, within: LoneNode.timeout)
            let commands = [
                ["failover", "--region", "here"], ["region", "move", "here"], ["restart", "--rolling"],
                ["pause"], ["resume"],
            ]
            for words in commands {
                let told = try lone.node.command(words + ["--json"])
                #expect(told.status == 0, "\(words): \(told.error)")
                let answer = try JSONDecoder().decode(Answer.self, from: Data(told.output.utf8))
                #expect(answer.verdict == "accepted")
            }
            let people = try lone.node.command("failover", "--region", "here").output
            #expect(people.contains("already") && people.hasSuffix("\nFailover complete\n"), "\(people)")
            let path = lone.node.runtimeDirectory + "/another.secret"
            let secret = try lone.node.command("secret", "create", "--output", path, "--json").output
            #expect(lone.keys(secret) == ["file", "fingerprint"], "\(secret)")
            try lone.cluster.destroy()
        }

        @Test("SIGUSR2: another agent, the same Postgres, and a session through the proxy that goes on")
        func replacedAgent() throws {
            // The new agent must be up within the lease, also under a sanitizer on a busy machine.
            let lone = try LoneNode(lease: "5s")
            try lone.node.start()
            try lone.cluster.until(lone.cluster.isWhole, within: LoneNode.timeout)
            let held = try Session(lone.node.entrance, within: .seconds(5))
            let backend = try held.run("select pg_backend_pid()")
            let before = lone.node.log().count
            try lone.node.signalAgent(SIGUSR2)
            try lone.cluster.until("the new agent leads again") {
                lone.node.log().dropFirst(before).contains("accepts writes as primary")
            }
            try lone.cluster.until(lone.cluster.isWhole, within: LoneNode.timeout)
            #expect(try held.run("select pg_backend_pid()") == backend)
            try lone.cluster.destroy()
        }

        @Test("The proxy outlives an agent, but not a change of its settings")
        func proxySettings() throws {
            let lone = try LoneNode()
            try lone.node.start()
            try lone.cluster.until(lone.cluster.isWhole, within: LoneNode.timeout)
            let sockets = try TemporaryDirectory("sockets", owner: "postgres")
            try lone.node.configure(["proxy_socket_directory": sockets.path, "proxy_hold_limit": "7"])
            try lone.node.signalAgent(SIGUSR2)
            var endpoint = lone.node.entrance
            endpoint.address = sockets.path
            try lone.cluster.until("a client comes in by the socket", within: LoneNode.timeout) {
                (try? Session(endpoint, within: .seconds(5)).value("select 1")) == "1"
            }
            // The old one gives up its ports before its process ends.
            try lone.cluster.until("only the new proxy runs", within: LoneNode.timeout) {
                guard let proxy = try? lone.node.process(.relay) else { return false }
                return Processes.arguments(proxy.pid).joined(separator: " ").contains("--hold-limit 7")
            }
            try lone.cluster.destroy()
        }

        @Test("SIGUSR2 with a broken settings file: refused, and the old agent goes on")
        func notReplaced() throws {
            let lone = try LoneNode()
            try lone.node.start()
            try lone.cluster.until(lone.cluster.isWhole, within: LoneNode.timeout)
            try lone.node.configure(["lease_duration": "soon"])
            let before = lone.node.log().count
            try lone.node.signalAgent(SIGUSR2)
            try lone.cluster.until("the refusal is logged") {
                lone.node.log().dropFirst(before).contains("SIGUSR2: the agent was not replaced")
            }
            #expect(try lone.node.view().writable)
            try lone.cluster.destroy()
        }

        @Test("A primary_region that differs from the cluster's is told and not acted on")
        func differingRegion() throws {
            let lone = try LoneNode()
            try lone.foundAndStop()
            try lone.node.configure(["primary_region": "elsewhere"])
            try lone.node.start()
            try lone.cluster.until(lone.cluster.isWhole, within: LoneNode.timeout)
            let events = try lone.node.command("events").output
            #expect(events.contains("setting-differs"), "\(events)")
            #expect(events.contains("`matriarch region move elsewhere`"), "\(events)")
            for command in ["status", "doctor"] {
                let told = try lone.node.command(command).output.split(whereSeparator: \.isWhitespace)
                #expect(told.joined(separator: " ").contains("matriarch region move elsewhere"), "\(command)")
            }
            #expect(try lone.node.view().primaryRegion == "here")
            try lone.cluster.destroy()
        }

        @Test(
            "Postgres' lines in the log say whose they are; doctor sees its certificate end",
            .requiresTools("openssl"))
        func certificate() throws {
            let lone = try LoneNode()
            try lone.node.start()
            try lone.cluster.until(lone.cluster.isWhole, within: LoneNode.timeout)
            #expect(lone.node.log().contains("\npostgres 2"), "\(lone.node.logTail())")
            let files = lone.node.directory + "/server"
            try Tool.run([
                "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=pg1", "-days", "10",
                "-keyout", files + ".key", "-out", files + ".crt",
            ])
            try Tool.run(["chown", "postgres", files + ".key", files + ".crt"])
            let session = try Session(lone.node.database, within: .seconds(10))
            for (key, value) in [("ssl_cert_file", ".crt"), ("ssl_key_file", ".key"), ("ssl", nil)] {
                try session.run("alter system set \(key) = '\(value.map { files + $0 } ?? "on")'")
            }
            try session.run("select pg_reload_conf()")
            try lone.cluster.until("doctor sees it") {
                try lone.node.command("doctor").output.contains("expires in 9 days")
            }
            try lone.cluster.destroy()
        }

        @Test(
            "status --watch draws in one place, and says how old it is; the log can be JSON",
            .requiresTools("tmux"))
        func watch() throws {
            let lone = try LoneNode()
            try lone.node.configure(["log_format": "json"])
            try lone.node.start()
            try lone.cluster.until(lone.cluster.isWhole, within: LoneNode.timeout)
            let tmux = ["tmux", "-S", lone.node.directory + "/tmux"]
            let watch = [lone.cluster.programs["matriarch"], "status", "--watch"]
            // Started in the node's directory, it is cleared away with it.
            let begun = try Tool.attempt(
                tmux + ["new", "-d", "-x", "200", "-y", "50"] + watch + [
                    "--config", lone.node.configurationPath,
                ],
                directory: lone.node.directory)
            try #require(begun.status == 0, "\(begun.error)")
            defer { _ = try? Tool.run(tmux + ["kill-server"]) }
            func screen() throws -> String { try Tool.run(tmux + ["capture-pane", "-p"]) }
            try lone.cluster.until("the table is drawn") { try screen().contains("TIMELINE") }
            try lone.node.stop()
            try lone.cluster.until("it says that it is old") { try screen().contains("old.") }
            #expect(try screen().ranges(of: "TIMELINE").count == 1)
            #expect(lone.node.log().contains(#""event":"open""#), "\(lone.node.logTail())")
            try lone.cluster.destroy()
        }

        @Test("A bootstrapping node that finds nobody: doctor says of each peer why, and what to do")
        func nobodyThere() throws {
            let lone = try LoneNode()
            try lone.node.configure(["peers": "127.0.0.9, nowhere.invalid", "bootstrap_expect": "3"])
            try lone.node.start()
            let words = [
                "found 1 of the 3 nodes", "no connection to 127.0.0.9:5501: Connection refused",
                "getent hosts nowhere.invalid",
            ]
            try lone.cluster.until("doctor names both", within: LoneNode.timeout) {
                let told = try lone.doctor()
                return words.allSatisfy { told.contains($0) }
            }
            #expect(try !lone.doctor().contains("matriarch explain"))
            try lone.cluster.destroy()
        }

        @Test("Without an agent doctor names strangers at our ports, and never our own proxy")
        func portsWithoutAnAgent() throws {
            let lone = try LoneNode()
            try lone.node.start()
            try lone.cluster.until(lone.cluster.isWhole, within: LoneNode.timeout)
            try lone.node.kill(.agent)
            let alone = try lone.doctor()
            #expect(!alone.contains("Address already in use"), "\(alone)")
            try lone.node.kill(.relay)
            let address = try #require(SocketAddress(host: lone.node.address, port: 5434))
            let taken = try waitFor("the proxy's port is free") { try? Sockets.listen(on: address) }
            defer { close(taken) }
            let disturbed = try lone.doctor()
            #expect(disturbed.contains("proxy_readonly_port = 5434"), "\(disturbed)")
            try lone.cluster.destroy()
        }

        @Test("A node that may not use its data still stops when it is told to")
        func foreignDataStops() throws {
            let lone = try LoneNode()
            try lone.foundAndStop()
            let data = lone.node.dataDirectory
            try FileManager.default.moveItem(atPath: data, toPath: data + ".own")
            let identifier = try lone.node.makeForeignDatabase()
            try lone.node.start()
            try lone.cluster.until("status tells whose database it is", within: LoneNode.timeout) {
                let status = try lone.node.command("status")
                return status.output.contains("failed") && status.output.contains(identifier)
            }
            #expect(try lone.node.stop() == .status(0))
            try lone.cluster.destroy()
        }
    }
}

extension LoneNode {
    /// What `matriarch doctor` says, on one line.
    func doctor() throws -> String {
        try node.command("doctor").output.split(whereSeparator: \.isWhitespace).joined(separator: " ")
    }

    /// Every key of a JSON text, whatever it is nested in.
    func keys(_ json: String) -> Set<String> {
        Set(json.matches(of: #/"([a-z_]+)":/#).map { String($0.output.1) })
    }
}
