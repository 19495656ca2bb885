import Lab
import Platform
import TestSupport
import Testing

/// A major upgrade from 15 to 18, from 14 to 17, or from 17 to 18, unless `UPGRADE_TO` names the target.
enum NewPostgres {
    static let major =
        ChildProcess.ownEnvironment["UPGRADE_TO"].flatMap { Int($0) } ?? min(ChosenPostgres.major + 3, 18)

    static var pgBackRest: String? { Machine.unpackedPgBackRest(for: major) }
    static var bin: String { get throws { try PostgresInstallation.installed(major).bin } }
    static var upgrade: [String] {
        get throws { ["upgrade", "--to", String(major), "--bin-directory", try bin, "--yes"] }
    }
}

extension ClusterNode {
    /// - Returns: what the command printed.
    @discardableResult
    func upgrade() throws -> String {
        let outcome = try command(NewPostgres.upgrade, within: .seconds(300))
        try #require(outcome.status == 0, "\(outcome)")
        return outcome.output
    }

    /// `feed1` and so on, which connect nowhere.
    func createSubscriptions(_ count: Int) throws {
        let session = try Session(database, within: .seconds(10))
        for number in 1...count {
            try session.run(
                "create subscription feed\(number) connection '' publication p "
                    + "with (connect = off, slot_name = none)")
        }
    }

    var dataVersion: Int? {
        (try? Files.readText(dataDirectory + "/PG_VERSION")).flatMap { Int($0.filter(\.isNumber)) }
    }
}

extension Cluster {
    /// The member that keeps the old data.
    func reserve() throws -> ClusterNode { try node(try #require(try primary().view().upgrade?.reserve)) }

    /// All members run this version, have sound tables and indexes, and keep nothing of the other.
    func expectSound(on major: Int, _ members: [ClusterNode]? = nil) throws {
        let members = members ?? nodes
        try until(.whole(members.map(\.name)), seenBy: members, within: Arena.timeout)
        try Session(try primary().database, within: .seconds(10)).run(
            "create extension if not exists amcheck")
        for node in members {
            try until("\(node.name) has amcheck and no leftovers", within: Arena.timeout) {
                try node.value("select count(*) from pg_extension where extname = 'amcheck'") == "1"
                    && ![".upgrade", ".previous"].contains { Files.exists(node.dataDirectory + $0) }
            }
            #expect(try node.value("show server_version_num")?.prefix(2) == "\(major)")
            let endpoint = node.database
            let server =
                "host=\(endpoint.address) port=\(endpoint.port) "
                + "user=\(endpoint.user) dbname=\(endpoint.database)"
            try Tool.run(
                [
                    "env", "PGPASSWORD=\(endpoint.password)", try NewPostgres.bin + "/pg_amcheck",
                    "--heapallindexed",
                    "--exclude-schema=information_schema", server,
                ], within: .seconds(300))
        }
        if members.count == nodes.count { try untilCheckPasses() }
    }
}
