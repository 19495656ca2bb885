import FoundationEssentials
import Lab
import Platform
import TestSupport
import Testing

/// A Postgres without Matriarch on a node of a cluster, on port 5432.
struct OldPostgres {
    let node: ClusterNode
    let directory: String
    var superuser = "postgres"

    /// What `adopt --json` prints.
    struct Report: Decodable {
        struct Difference: Decodable {
            let setting: String
            let afterwards: String
        }

        let verdict: String
        let obstacles: [String]
        let differences: [Difference]
        let lines: [String]
    }

    /// - Parameter isInPlace: the data lies in the node's `data_directory`.
    init(on node: ClusterNode, isInPlace: Bool = false) {
        self.node = node
        directory = isInPlace ? node.dataDirectory : node.directory + "/old"
    }

    /// Runs a script on the node as Postgres' user, in the node's directory.
    @discardableResult
    func shell(_ script: String) throws -> String {
        let setting = """
            set -e; cd \(node.directory); PATH=\(node.postgresBin):$PATH
            export HOME=$PWD PGDATA=\(directory) PGHOST=\(node.directory)
            export PGUSER=\(superuser) PGDATABASE=postgres

            """
        let outcome = try node.run(["sh", "-c", setting + script], within: Arena.timeout)
        try #require(outcome.status == 0, "\(script): \(outcome.output)\(outcome.error)")
        return outcome.output
    }

    @discardableResult
    func sql(_ statements: String) throws -> String {
        String(try shell("psql -XAtq -v ON_ERROR_STOP=1 <<'END'\n\(statements)\nEND").dropLast())
    }

    func create(_ options: String = "--data-checksums") throws {
        try shell(
            """
            initdb --no-sync -A trust -U \(superuser) \(options)
            echo 'host all,replication all all trust' >> $PGDATA/pg_hba.conf
            """)
    }

    func clone(_ primary: OldPostgres, as user: String? = nil) throws {
        try shell(
            "pg_basebackup -D $PGDATA -R --no-sync -c fast -d 'host=\(primary.node.address) "
                + "user=\(user ?? superuser) password=secret sslmode=disable "
                + "application_name=old_\(node.name)'"
        )
    }

    func start(_ options: String = "") throws {
        let own = "-h '\(node.listenAddress)' -k \(node.directory) --port=5432"
        try shell("pg_ctl -w -l old.log -o \"\(own) \(options)\" start || { cat old.log; false; }")
    }

    func stop(_ mode: String = "fast") throws { try shell("pg_ctl -w -m \(mode) stop") }

    func adopt(_ flags: String...) throws -> (status: Int32, report: Report) {
        let outcome = try node.command(["adopt", directory, "--json"] + flags, within: Arena.timeout)
        let report = try? JSONDecoder().decode(Report.self, from: Data(outcome.output.utf8))
        return (outcome.status, try #require(report, "\(outcome.output)\(outcome.error)"))
    }

    /// Adopts the data and starts the agent.
    @discardableResult
    func handOver() throws -> Report {
        let (status, report) = try adopt("--stop")
        try #require(status == 0, "\(report.obstacles)")
        try node.start()
        return report
    }

    /// Changes with any name, mode or byte in the directory.
    func checksum() throws -> String {
        try shell(
            "cd $PGDATA; { find . -printf '%p %m %l\\n' | sort; find . -type f | sort | xargs cat; } | cksum")
    }

    /// A clone changes the inode of a file that nobody writes to, and a rewind does not.
    func inode(in data: String? = nil) throws -> String {
        try shell("stat -c %i \(data ?? directory)/base/1/1255")
    }

    /// Every row of pg_settings, but for the sizes that Postgres derives from others.
    static func settings(at endpoint: Endpoint) throws -> [String: String] {
        let rows = try Session(endpoint, within: Arena.timeout).run(
            "select name, setting from pg_settings where name !~ '^(shared_memory_size|num_os_semaphores)'")
        return Dictionary(uniqueKeysWithValues: rows.map { ($0[0]?.lowercased() ?? "", $0[1] ?? "") })
    }

    /// The rows that differ must be exactly the listed ones, with the listed values.
    static func expect(_ report: Report, before: [String: String], after: [String: String]) {
        let changed = after.filter { before[$0.key] != $0.value }
        #expect(Set(changed.keys) == Set(report.differences.map(\.setting)), "\(changed)")
        for difference in report.differences where !difference.afterwards.hasPrefix("(") {
            let number = difference.afterwards.wholeMatch(of: #/(\d+)(?:ms|s|MB)/#).map { String($0.1) }
            #expect(after[difference.setting] == number ?? difference.afterwards, "\(difference)")
        }
    }
}

extension Cluster {
    /// One node that bootstraps, and others that join it.
    static func forAdoption(joiners: Int) throws -> Cluster {
        try Cluster(
            Options(nodes: 1, spares: joiners, settings: ["lease_duration": "\(Int(Arena.lease.seconds))s"]),
            programs: Programs(directory: BuiltPrograms.directory))
    }

    func untilWhole(_ members: [OldPostgres]) throws {
        try until(.whole(members.map(\.node.name)), seenBy: members.map(\.node), within: Arena.timeout)
    }
}
