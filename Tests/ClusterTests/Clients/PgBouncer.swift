import Glibc
import Lab
import Platform
import TestSupport
import Testing

/// Debian's PgBouncer with the configuration that we ship, but for addresses and files.
final class PgBouncer {
    private let endpoint: Endpoint
    private let directory: TemporaryDirectory
    private let process: ChildProcess

    init(before entrance: Endpoint, in directory: TemporaryDirectory) throws {
        endpoint = entrance
        self.directory = directory
        var text = try SourceTree.read(SourceTree.root + "/etc/pgbouncer.ini")
        let changes = [
            ("host=127.0.0.1 port=5432", "host=\(entrance.address) port=\(entrance.port)"),
            ("listen_addr = *", "listen_addr ="),
            ("/var/run/postgresql", directory.path), ("/etc/pgbouncer/userlist.txt", directory.file("users")),
        ]
        for (ours, theirs) in changes { text = text.replacing(ours, with: theirs) }
        let lab = try Machine()
        try lab.write(text, to: directory.file("pgbouncer.ini"))
        try lab.write("\"\(entrance.user)\" \"\(entrance.password)\"\n", to: directory.file("users"))
        let words = lab.asPostgres + ["/usr/sbin/pgbouncer", directory.file("pgbouncer.ini")]
        process = try ChildProcess.spawn(
            executable: "/usr/bin/env", arguments: words, workingDirectory: "/",
            standardOutput: .discard, standardError: .discard, deathSignal: SIGKILL)
        waitUntil("PgBouncer listens") { Files.exists(directory.file(".s.PGSQL.6432")) }
    }

    deinit { Self.end(process) }

    static func end(_ process: ChildProcess) {
        try? process.signal(SIGKILL)
        _ = process.wait()
    }

    /// Postgres's load generator through the pooler.
    func start(_ options: [String]) throws -> ChildProcess {
        let lab = try Machine()
        let place = ["-h", directory.path, "-p", "6432", "-U", endpoint.user, "postgres"]
        let words = lab.asPostgres + ["env", "PGPASSWORD=\(endpoint.password)", "\(lab.postgresBin)/pgbench"]
        return try ChildProcess.spawn(
            executable: "/usr/bin/env", arguments: words + options + place, workingDirectory: "/tmp",
            standardOutput: .capture(limit: 64 * 1024), standardError: .capture(limit: 64 * 1024))
    }

    func pgbench(_ options: [String]) throws {
        let run = try start(options)
        let exit = run.wait(until: .after(.seconds(120)))
        #expect(exit == .status(0), "\(run.captured(.error))")
    }
}
