import Consensus
import Platform
import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

/// Pins what the agent hands to Postgres: its files, the postmaster's arguments and the options of sessions.
@Suite struct WrittenFilesTests {
    private let directory: TemporaryDirectory
    private var postgres: PostgresInstance
    private let upstream = Upstream(
        member: MemberID("pg1"), address: "10.0.0.1", port: 5433, applicationName: "matriarch:pg2:1",
        slot: "matriarch_pg2", role: "repluser", password: "secret", timeline: 1)

    init() throws {
        directory = try TemporaryDirectory("written")
        postgres = PostgresInstance(
            dataDirectory: directory.file("data"), binDirectory: directory.file("bin"),
            runtimeDirectory: directory.path, socketDirectory: directory.path, port: 5433,
            listenAddresses: "10.0.0.2", clusterName: "main", adminRole: "matriarch_admin")
        try Files.makeDirectory(postgres.dataDirectory)
        try Files.replace(postgres.data("postgresql.conf"), "work_mem = 8MB\n")
    }

    @Test func filesOfAPrimary() throws {
        _ = try ManagedSettings(instance: postgres).write(
            configuration(.any(1, ["matriarch:pg1:1"]), isPrimary: true))
        try WALReceiverGate(instance: postgres).close()
        try expectSnapshot(try files(), at: "../Snapshots/files-primary.txt")
    }

    @Test mutating func filesOfAStandbyWithTLS() throws {
        postgres.replicationTLS = ReplicationTLS(runtimeDirectory: directory.path, isRequired: true)
        try postgres.replicationTLS?.install(member: [], authorities: [], at: postgres)
        _ = try ManagedSettings(instance: postgres).write(configuration(.placeholder, isPrimary: false))
        try WALReceiverGate(instance: postgres).open(to: upstream, isSparse: true)
        try expectSnapshot(try files(), at: "../Snapshots/files-standby.txt")
    }

    @Test func argumentsOfThePostmaster() throws {
        let text = try ManagedSettings(instance: postgres).arguments.joined(separator: " ").replacing(
            " -c", with: "\n-c")
        try expectSnapshot(portable(text + "\n"), at: "../Snapshots/postmaster-arguments.txt")
    }

    @Test func sessionOptionsOfEachMajorVersion() throws {
        var text = ""
        for major in 14...18 {
            try Files.replace(postgres.data("PG_VERSION"), "\(major)\n")
            text += "\(major) agent:\(postgres.localParameters["options"] ?? "")\n"
            text += "\(major) replication:\(upstream.parameters(from: postgres)["options"] ?? "")\n"
        }
        try expectSnapshot(text, at: "../Snapshots/session-options.txt")
    }

    private func configuration(
        _ standbys: ManagedConfiguration.SynchronousStandbys, isPrimary: Bool
    ) -> ManagedConfiguration {
        ManagedConfiguration(
            synchronousStandbys: standbys, memberAddresses: ["10.0.0.1", "10.0.0.2"], slots: [],
            credentials: Instance.credentials, lease: .seconds(5), isPrimary: isPrimary, timeline: 1)
    }

    /// Every configuration file in the runtime directory and the data directory, under its name.
    private func files() throws -> String {
        var text = ""
        for folder in [directory.path, postgres.dataDirectory] {
            for name in try Files.list(folder).sorted() where name.hasSuffix(".conf") {
                text += "== \(folder)/\(name)\n" + (try Files.readText("\(folder)/\(name)"))
            }
        }
        return portable(text)
    }

    /// Masks what depends on the machine: the directory, the system user and the free disk space.
    private func portable(_ text: String) -> String {
        text.replacing(directory.path, with: "DIR")
            .replacing("matriarch  \"\(CurrentUser.name)\"", with: "matriarch  USER")
            .replacing(#/max_slot_wal_keep_size = '\d+MB'/#, with: "max_slot_wal_keep_size = SIZE")
            .replacing(#/member_slot_limit = '\d+'/#, with: "member_slot_limit = SIZE")
            .replacing(#/ {100,}/#, with: "PADDING\n")
    }
}
