internal import Glibc
internal import Platform

/// Prepares an existing data directory, so that the cluster which this node bootstraps begins with it and not
/// with an empty database.
///
/// Each step may be repeated: a crash in between leaves the directory where it was, and as usable.
public struct Adoption {
    private let instance: PostgresInstance
    /// The same instance with the data directory at its present path.
    private let old: PostgresInstance
    private let doing: String

    public init(of directory: String, by instance: PostgresInstance) {
        self.instance = instance
        var old = instance
        old.dataDirectory = directory
        self.old = old
        doing = "adopting \(directory)"
    }

    /// - Returns: what was done, in sentences for the operator.
    /// - Throws: why nothing was done, and the remedy.
    public func run() throws -> [String] {
        try check()
        let notes = try bringSettings() + makeRole()
        try Files.replaceDurably(old.adoptedMarker, [])
        try Files.renameDurably(old.dataDirectory, to: instance.adoptedDirectory)
        return notes + ["\(old.dataDirectory) is ready for adoption as \(instance.adoptedDirectory)"]
    }

    /// Checks what does not depend on how Postgres stopped.
    func checkPlace() throws {
        try DataDirectory.check(old)
        for other in [instance.dataDirectory, instance.adoptedDirectory] where other != old.dataDirectory {
            var there = instance
            there.dataDirectory = other
            guard !DataDirectory.isAbsent(there) else { continue }
            throw PostgresError.refused(doing, "\(other) holds data already: move that away first")
        }
        try checkPaths()
        if let running = Postmaster.find(old) {
            throw PostgresError.refused(
                doing, "Postgres runs in it (process \(running.entry.pid)): stop it first")
        }
    }

    private func check() throws {
        try checkPlace()
        switch try ControlData.read(old).state {
        case .shutDown: break
        case .shutDownInRecovery, .inRecovery:
            throw PostgresError.refused(
                doing,
                "it is the data directory of a standby: adopt the primary's, or promote the standby first")
        case .inProduction, .between:
            throw PostgresError.refused(doing, "Postgres did not stop cleanly: start it there, and stop it")
        }
    }

    /// Checks that the directory can be moved, before anything in it is changed.
    private func checkPaths() throws {
        let (from, to) = (Files.directory(of: old.dataDirectory), Files.directory(of: instance.dataDirectory))
        let devices = try [old.dataDirectory, from, to].map { path in
            var status = stat()
            try system("stat", path) { stat(path, &status) }
            return status.st_dev
        }
        guard Set(devices).count == 1 else {
            let data = instance.dataDirectory
            throw PostgresError.refused(
                doing,
                "it must be on the same file system as data_directory (\(data)), and not be a mount point")
        }
        for path in [from, to] where access(path, W_OK | X_OK) != 0 {
            throw PostgresError.refused(doing, "\(OwnUser.name) must be able to write in \(path)")
        }
    }

    // MARK: settings

    /// The agent decides where these files lie.
    private static let pathKeys: Set<String> = [
        "data_directory", "hba_file", "ident_file", "external_pid_file", "stats_temp_directory",
    ]
    /// Postgres resolves these includes relative to the file, which is being copied.
    private static let includeKeys: Set<String> = ["include_dir", "include", "include_if_exists"]
    private static let mostBytes = 16 << 20
    private static let newline = UInt8(ascii: "\n")

    /// Debian keeps the configuration apart from the data: `/etc/postgresql/15/main` for
    /// `/var/lib/postgresql/15/main`.
    private func bringSettings() throws -> [String] {
        let target = old.data("postgresql.conf")
        if Files.exists(target) {
            try Files.replaceDurably(target, try Self.text(of: [target], without: Self.pathKeys))
            return []
        }
        let names = old.dataDirectory.split(separator: "/").suffix(2)
        let apart = "/etc/postgresql/" + names.joined(separator: "/")
        guard Files.exists(apart + "/postgresql.conf") else {
            throw PostgresError.refused(doing, "there is no postgresql.conf in it, and none in \(apart)")
        }
        var files = [apart + "/postgresql.conf"]
        let more = apart + "/conf.d"
        if Files.isDirectory(more) {
            files += try Files.list(more).filter { $0.hasSuffix(".conf") }.sorted().map { "\(more)/\($0)" }
        }
        let keys = Self.pathKeys.union(Self.includeKeys)
        try Files.replaceDurably(target, try Self.text(of: files, without: keys))
        return [
            "the settings in \(apart) are copied into it, without its pg_hba.conf and what they include",
            "so that Debian does not try to start it: echo manual > \(apart)/start.conf",
        ]
    }

    /// Lines that begin with one of the keys become comments.
    static func text(of files: [String], without keys: Set<String>) throws(SystemError) -> [UInt8] {
        var text: [UInt8] = []
        for file in files {
            var bytes = try Files.readAll(file, limit: mostBytes)
            if bytes.last == newline { bytes.removeLast() }
            for line in bytes.split(separator: newline, omittingEmptySubsequences: false) {
                let words = String(decoding: line, as: UTF8.self).split { " \t=".contains($0) }
                if let key = words.first, keys.contains(key.lowercased()) { text.append(UInt8(ascii: "#")) }
                text += line + [newline]
            }
        }
        return text
    }

    // MARK: roles

    /// Creates the agent's role in single-user mode, where no client can connect and no password is needed.
    /// The agent creates the other roles itself.
    ///
    /// - Returns: the roles whose password is of no use from now on.
    private func makeRole() throws -> [String] {
        func quoted(_ text: String, _ mark: String) -> String {
            mark + text.replacing(mark, with: mark + mark) + mark
        }
        let (role, literal) = (quoted(instance.adminRole, "\""), quoted(instance.adminRole, "'"))
        let statements = [
            "do $do$ begin if not exists (select from pg_roles where rolname = \(literal)) "
                + "then create role \(role); end if; alter role \(role) superuser login; end $do$",
            "select rolname from pg_authid where rolcanlogin and rolpassword like 'md5%'",
        ]
        // Without a checkpointer nobody tells a commit that it need not wait. Messages are read below.
        let settings =
            ["synchronous_commit=local", "synchronous_standby_names=", "lc_messages=C"]
            + ["default_transaction_read_only=off", "log_destination=stderr"]
        let options = settings.map { "-c \($0)" }.joined(separator: " ")
        let command =
            #"printf '%s\n' "$2" "$3" | timeout --signal=KILL 280 "$0" --single -D "$1" "# + options
            + " template1"
        let (exit, output, error) = try ChildProcess.run(
            "/bin/sh", ["-c", command, instance.program("postgres"), old.dataDirectory] + statements,
            environment: PostgresInstance.plainEnvironment, until: Deadline.after(.seconds(300)))
        guard exit.isSuccess, !error.contains("ERROR:"), !error.contains("FATAL:") else {
            let said = PostgresInstance.lastLines(error + output)
            throw PostgresError.refused(doing, "the role \(instance.adminRole) can't be created: \(said)")
        }
        let old = output.matches(of: #/rolname = "([^"]*)"/#).map { String($0.1) }
        return old.isEmpty
            ? []
            : [
                "these roles have md5 passwords, and logins use SCRAM: set their passwords again: "
                    + old.joined(separator: ", ")
            ]
    }
}
