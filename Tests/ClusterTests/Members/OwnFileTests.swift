import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "A node's own files", .tags(.slow), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct OwnFileTests {
        @Test("Logs, links and files of root survive a rewind and a clone, and the WAL stays on its disk")
        func survive() throws {
            let cluster = try Arena.makeCluster(settings: ["synchronous_mode": "off"])
            for node in cluster.nodes { try node.configure(["wal_directory": node.volume + "/wal"]) }
            try Arena.trial(on: cluster, once: cluster.isWhole) { cluster, trial in
                let old = try cluster.primary()
                let session = try Session(old.database, within: .seconds(30))
                for node in cluster.nodes { try furnish(node) }
                try session.run("create tablespace fast location '\(old.volume)/fast'")
                try session.run("create table spaced tablespace fast as select generate_series(1, 1000) n")
                try cluster.until("every node has it") { cluster.nodes.allSatisfy { rows(on: $0) == "1000" } }
                try shell(on: old, "mkdir -m 700 tools; echo secret > tools/script")
                let doctor = try old.command("doctor").output
                #expect(doctor.contains("can't read \(old.dataDirectory)/tools"), "\(doctor)")
                let (before, told) = (try fingerprint(old), Story(old))

                try old.cut(.everything)
                try session.run("insert into spaced values (0)", within: .seconds(2))
                try cluster.until(
                    .primary(isNot: old.name), seenBy: cluster.others(than: old), within: Arena.timeout)
                try old.heal()
                try cluster.until(.replica(old.name), within: Arena.timeout)
                #expect(
                    told.since.contains("rewound to") && !told.since.contains("cloned from"), "\(told.since)")
                #expect(try fingerprint(old) == before)
                #expect(rows(on: old) == "1000")

                try cluster.primary().order("reinit", old.name)
                try cluster.until("it is cloned", within: Arena.timeout) {
                    told.since.contains("clone is valid")
                }
                #expect(try fingerprint(old) == before)
                #expect(rows(on: old) == "1000")
                #expect(try shell(on: old, "readlink pg_wal").hasPrefix(old.volume + "/wal"))
                #expect(
                    try shell(on: old, "ls ../volume/* | grep ^matriarch").split(separator: "\n").count == 1)
            }
        }

        /// As root, as people do it.
        private func furnish(_ node: ClusterNode) throws {
            try node.makeDirectory(onVolume: "fast")
            try shell(
                on: node,
                """
                install -d -o postgres log; echo \(node.name) > log/postgresql.log; chmod 644 log/*
                touch ../volume/crt; chmod 644 ../volume/crt; ln -s \(node.volume)/crt server.crt; mkfifo fifo
                mkdir -m 700 ../volume/wal/lost+found ../volume/fast/lost+found
                """)
        }

        private func fingerprint(_ node: ClusterNode) throws -> String {
            try shell(
                on: node, "find log server.crt fifo tools ../volume/*/lost+found -printf '%p %i %T@ %l\\n'")
        }

        @discardableResult
        private func shell(on node: ClusterNode, _ script: String) throws -> String {
            try Tool.run(["sh", "-ec", "cd \"$0\"\n" + script, node.dataDirectory])
        }

        private func rows(on node: ClusterNode) -> String? {
            try? Session(node.database, within: .seconds(10)).value("select count(*) from spaced")
        }
    }
}
