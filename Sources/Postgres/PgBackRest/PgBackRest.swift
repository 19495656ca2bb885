internal import Glibc
internal import Platform
public import Supervision

/// Runs pgBackRest commands on one backup repository (docs/internals/backup.md). Every call blocks the
/// calling thread.
///
/// The repository's options are in a settings file with mode 0600, so that no key or passphrase appears on a
/// command line. No other configuration applies: pgBackRest ignores /etc/pgbackrest when it is given a
/// settings file, and it is run without any `PGBACKREST_*` environment variables.
public struct PgBackRest: Sendable {
    public let instance: PostgresInstance
    public let stanza: String
    /// The directory that holds pgBackRest's settings file and its lock files.
    package let directory: String

    /// Creates a runner whose settings file is in `directory`.
    ///
    /// - Parameters:
    ///   - stanza: The name of the pgBackRest stanza. It may be empty for commands that need no stanza.
    ///   - directory: Nil selects the directory for the cluster's first repository, whose settings file the
    ///     agent keeps up to date.
    public init(_ instance: PostgresInstance, stanza: String, directory: String? = nil) {
        (self.instance, self.stanza) = (instance, stanza)
        self.directory = directory ?? instance.runtimeDirectory + "/pgbackrest"
    }

    /// Creates a runner for the cluster's first or second repository, depending on `rank`.
    public init(_ instance: PostgresInstance, stanza: String, rank: RepositoryOrdinal) {
        let directory = rank == .first ? nil : instance.runtimeDirectory + "/pgbackrest-second"
        self.init(instance, stanza: stanza, directory: directory)
    }

    package var settingsFile: String { directory + "/pgbackrest.conf" }
    private var authorityFile: String { directory + "/ca.crt" }

    /// The path of the pgBackRest executable. It is the value of the setting `pgbackrest_program`, if that is
    /// set. Otherwise it is the first `pgbackrest` in Postgres' bin directory, `PATH` or /usr/local/bin.
    package var program: String {
        if let named = instance.backupProgram { return named }
        let path = ChildProcess.ownEnvironment["PATH"]?.split(separator: ":").map(String.init) ?? []
        let places = [instance.binDirectory] + path.filter { $0.hasPrefix("/") } + ["/usr/local/bin"]
        return places.map { $0 + "/pgbackrest" }.first { access($0, X_OK) == 0 } ?? "/usr/bin/pgbackrest"
    }

    private var commonArguments: [String] {
        ["--config=\(settingsFile)"] + (stanza.isEmpty ? [] : ["--stanza=\(stanza)"])
    }

    /// The shell command that runs pgBackRest with this repository's settings, escaped for use in
    /// `archive_command` or `restore_command`. The caller appends the subcommand and its arguments.
    package var shellCommand: String { shellWords.replacing("%", with: "%%") }

    var shellWords: String {
        "/usr/bin/env -i " + ([program] + commonArguments).map(\.shellQuoted).joined(separator: " ")
    }

    /// The value for Postgres' `archive_command`. It is the same for both of the cluster's repositories,
    /// because one script pushes WAL to both.
    package var archiveCommand: String { instance.pushScript.archiveCommand }

    public func write(_ policy: BackupPolicy) throws {
        let text = try settings(policy)
        try Files.makeDirectory(directory)
        if let authority = policy.repository.certificateAuthority {
            _ = try Files.replaceIfDifferent(authorityFile, authority)
        }
        guard try Files.replaceIfDifferent(settingsFile, text) else { return }
        try ArchivePushScript(self).endWorkers()
        try ArchivePushScript(self).resume()
    }

    package func isWritten(_ policy: BackupPolicy) throws(BackupError) -> Bool {
        try settings(policy) == (try? Files.readText(settingsFile))
    }

    private func settings(_ policy: BackupPolicy) throws(BackupError) -> String {
        let repository = policy.repository.withoutRetention
        var own = Self.place(of: repository.location)
        if repository.certificateAuthority != nil {
            own.append(.init("repo1-storage-ca-file", authorityFile))
        }
        own += [
            .init("repo1-bundle", "y"), .init("repo1-retention-full-type", "time"),
            .init("repo1-retention-full", "\(policy.schedule.retentionDays)"), .init("compress-type", "zst"),
            .init("start-fast", "y"), .path("lock-path", directory), .path("spool-path", directory),
            .init("log-level-file", "off"), .init("log-timestamp", "n"),
        ]
        var text = "# Written by matriarchd; change it with: matriarch backup configure\n"
        text += try Self.section("global", own.filter { repository[$0.name] == nil } + repository.options)
        if !repository.secrets.isEmpty {
            text += try Self.lines(repository.secrets, after: Self.secretsHeading)
        }
        // A backup uses only half of the CPU cores, and leaves the rest to Postgres. Archiving may use more
        // processes than there are cores, because they mostly wait for the repository.
        let cores = max(1, sysconf(Int32(_SC_NPROCESSORS_ONLN)))
        let shares = [("backup", max(1, cores / 2)), ("restore", cores), ("archive-push", max(4, cores))]
        for (command, workers) in shares where repository["process-max"] == nil {
            text += try Self.section(
                "global:" + command, [.init("process-max", "\(min(workers, Self.mostWorkers))")])
        }
        guard !stanza.isEmpty else { return text }
        let login = instance.clientParameters
        return try text
            + Self.section(
                stanza,
                [
                    .path("pg1-path", instance.dataDirectory), .init("pg1-port", "\(instance.port)"),
                    .path("pg1-socket-path", instance.socketDirectory),
                    .init("pg1-user", login["user"] ?? instance.adminRole),
                    .init("pg1-database", login["dbname"] ?? "postgres"),
                ])
    }

    private static let secretsHeading = "# Secrets"

    private static func section(_ name: String, _ options: [BackupRepository.Option]) throws(BackupError)
        -> String
    {
        try "\n" + lines(options, after: "[\(name)]")
    }

    /// Formats options as `name=value` lines below `heading`. pgBackRest has no quoting: a value is the rest
    /// of its line, including any `#` or `=`. An option with a line break or another control character is
    /// therefore rejected.
    private static func lines(_ options: [BackupRepository.Option], after heading: String) throws(BackupError)
        -> String
    {
        let lines = [heading] + options.map { "\($0.name)=\($0.value)" }
        if let broken = lines.first(where: { $0.utf8.contains { $0 < UInt8(ascii: " ") } }) {
            let option = String(decoding: broken.utf8.prefix { $0 != UInt8(ascii: "=") }, as: UTF8.self)
            throw BackupError(
                "the pgBackRest option \(option) is invalid: it contains a line break or a control character")
        }
        return lines.joined(separator: "\n") + "\n"
    }

    /// Stops any running `archive-push` processes, and removes the directory with the settings file, which
    /// contains secrets.
    public func forget() throws {
        try ArchivePushScript(self).endWorkers()
        if Files.exists(directory) { try Files.removeTree(directory) }
    }

    private static func place(of location: String) -> [BackupRepository.Option] {
        guard location.hasPrefix("s3://") else { return [.path("repo1-path", location)] }
        let parts = location.dropFirst("s3://".count).split(separator: "/").map(String.init)
        return [
            .init("repo1-type", "s3"), .init("repo1-s3-bucket", parts.first ?? ""),
            .init("repo1-path", "/" + parts.dropFirst().joined(separator: "/")),
        ]
    }

    /// The limit, in bytes, on the captured standard output of a command. It is enough for the names of a
    /// million WAL segments.
    private static let mostOutput = 128 << 20
    private static let mostWorkers = 8

    /// The environment in which pgBackRest runs. `PGOPTIONS` carries the agent's session options, so that
    /// timeouts that the operator has configured do not terminate the session of a backup.
    private var environment: [String: String] {
        [
            "LC_ALL": "C", "PATH": "/usr/bin:/bin", "PGOPTIONS": instance.localParameters["options"] ?? "",
            // pgBackRest labels backups with the local time. With UTC, the labels keep increasing whichever
            // member takes the backup, and across daylight saving changes.
            "TZ": "UTC",
        ]
    }

    /// Runs a pgBackRest command and waits for it to exit. The process is killed if the calling thread exits.
    ///
    /// - Parameters:
    ///   - isWanted: Is called ten times a second. If it returns false, pgBackRest is killed.
    ///   - onLine: Is called with each line of the standard output as the line arrives.
    /// - Returns: The standard output, followed by the standard error if `withWarnings` is true.
    @discardableResult
    public func run(
        _ arguments: [String], within limit: Duration?, withWarnings: Bool = false,
        isWanted: () -> Bool = { true },
        onLine: ((String) -> Void)? = nil
    ) throws(BackupError) -> String {
        // `pgbackrest version` rejects all options, so it is run without the common ones.
        let words = arguments == ["version"] ? arguments : commonArguments + arguments
        let isBulk = arguments.contains("backup") || arguments.contains("restore")
        let deadline = limit.map(Deadline.after) ?? .never
        let (child, exit): (ChildProcess, ChildProcess.Exit?)
        do {
            child = try ChildProcess.spawn(
                executable: program, arguments: words,
                environment: environment, workingDirectory: "/",
                standardOutput: .capture(limit: onLine == nil ? Self.mostOutput : 1 << 16),
                standardError: .capture(limit: 1 << 16), deathSignal: SIGKILL)
            Self.lowerProcessPriority(child, isBulk: isBulk)
            var splitter = LineSplitter()
            exit = try child.finish(until: deadline, isWanted: isWanted) { stream, piece in
                if stream == .output, let onLine { splitter.lines(after: piece).forEach(onLine) }
            }
        } catch { throw BackupError("pgBackRest can't be run: \(error)") }
        guard let exit else {
            throw BackupError("pgBackRest " + (deadline.isPast ? "did not end in time" : "was stopped"))
        }
        if exit.isSuccess { return child.captured(.output) + (withWarnings ? child.captured(.error) : "") }
        let error = child.captured(.error)
        let said = withoutSecrets(error.contains("ERROR:") ? error : error + "\n" + child.captured(.output))
        let failure = BackupError(exit, said: said)
        let log = isBulk ? instance.keepLog(of: "pgbackrest", said) : ""
        throw BackupError(failure.description + log, status: failure.status)
    }

    /// Removes the protection from the OOM killer that pgBackRest inherits from the agent. For a backup or
    /// restore (`isBulk`), it also lowers the CPU priority in favour of Postgres. pgBackRest's worker
    /// processes inherit both changes.
    ///
    /// Errors are ignored. They occur only if the process has already exited or already has a lower priority.
    private static func lowerProcessPriority(_ child: ChildProcess, isBulk: Bool) {
        try? Files.overwrite("/proc/\(child.pid)/oom_score_adj", Array("0".utf8))
        if isBulk { setpriority(Int32(PRIO_PGRP.rawValue), id_t(child.pid), 10) }
    }

    /// Replaces the repository's secrets in `text` with `<hidden>`. An S3 server may quote the access key in
    /// an error response, and pgBackRest prints that response.
    func withoutSecrets(_ text: String) -> String {
        let lines = (try? Files.readText(settingsFile))?.split(separator: "\n") ?? []
        let options = lines.drop { $0 != Self.secretsHeading }.prefix { !$0.hasPrefix("[") }
        // The secrets section may also hold ordinary options from the operator's option file, with short
        // values such as `y` that occur in any text. So a short value is hidden only if its option is known
        // to be secret.
        let secrets = options.compactMap { line -> String? in
            let parts = line.utf8.split(separator: UInt8(ascii: "="), maxSplits: 1)
                .map { String(decoding: $0, as: UTF8.self) }
            guard parts.count == 2 else { return nil }
            return BackupRepository.OptionName.secrets.contains(parts[0]) || parts[1].count >= 8
                ? parts[1] : nil
        }
        return secrets.sorted { $0.count > $1.count }.reduce(text) { $0.replacing($1, with: "<hidden>") }
    }
}

extension BackupRepository.Option {
    /// Creates an option whose value is a path, with repeated slashes removed. pgBackRest rejects a path that
    /// contains `//`.
    fileprivate static func path(_ name: String, _ path: String) -> Self {
        Self(name, "/" + path.split(separator: "/").joined(separator: "/"))
    }
}

/// An error from pgBackRest, or from the agent's own work on a backup or restore.
public struct BackupError: Error, CustomStringConvertible, Sendable {
    public let description: String
    /// pgBackRest's exit status; nil if pgBackRest was killed or the error did not come from pgBackRest.
    public let status: Int32?

    public init(_ description: String, status: Int32? = nil) {
        (self.description, self.status) = (description, status)
    }

    init(_ exit: ChildProcess.Exit, said: String) {
        let all = said.split(whereSeparator: \.isNewline).map { line in
            // pgBackRest quotes the contents of files that it can't parse, including encrypted files. So each
            // line is cut at its first unprintable character.
            let legible = line.unicodeScalars.prefix { $0.value >= 0x20 && $0 != "\u{FFFD}" }.prefix(400)
            return String(String.UnicodeScalarView(legible)).split(separator: " ").joined(separator: " ")
        }
        let error = all.drop { !$0.contains("ERROR:") }
        // An S3 server's error code appears only after the request and response headers, which are cut off
        // below. So the code is extracted separately.
        let code = error.lazy.compactMap { $0.firstMatch(of: #/<Code>(\w+)</Code>/#) }.first.map {
            String($0.1)
        }
        let lines = error.isEmpty ? all.suffix(2) : error.prefix { !$0.hasPrefix("*** ") }.prefix(4)
        let text = (lines + (code.map { [$0] } ?? [])).joined(separator: " | ")
        var status: Int32?
        if case .status(let number) = exit { status = number }
        self.init("pgBackRest: \(text.isEmpty ? "\(exit)" : text)", status: status)
    }
}
