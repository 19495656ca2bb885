internal import Glibc
internal import Platform
public import Supervision

/// Runs pgBackRest on one repository (docs/internals/backup.md). Every call blocks.
///
/// All options are in a file of mode 0600, so that no key or passphrase appears among the arguments. Nothing
/// else has a say: pgBackRest skips /etc/pgbackrest when it is given a file, and it gets no `PGBACKREST_*`.
public struct PgBackRest: Sendable {
    public let instance: PostgresInstance
    public let stanza: String
    /// Holds the settings file and pgBackRest's locks.
    package let directory: String

    /// - Parameters:
    ///   - stanza: empty for commands that need none.
    ///   - directory: nil for the cluster's repository, whose files the agent keeps up to date.
    public init(_ instance: PostgresInstance, stanza: String, directory: String? = nil) {
        (self.instance, self.stanza) = (instance, stanza)
        self.directory = directory ?? instance.runtimeDirectory + "/pgbackrest"
    }

    /// For one of the cluster's repositories.
    public init(_ instance: PostgresInstance, stanza: String, rank: RepositoryRank) {
        let directory = rank == .first ? nil : instance.runtimeDirectory + "/pgbackrest-second"
        self.init(instance, stanza: stanza, directory: directory)
    }

    package var settingsFile: String { directory + "/pgbackrest.conf" }
    private var authorityFile: String { directory + "/ca.crt" }

    /// The program that `pgbackrest_program` names, or else the first one in the usual places.
    package var program: String {
        if let named = instance.backupProgram { return named }
        let path = ChildProcess.ownEnvironment["PATH"]?.split(separator: ":").map(String.init) ?? []
        let places = [instance.binDirectory] + path.filter { $0.hasPrefix("/") } + ["/usr/local/bin"]
        return places.map { $0 + "/pgbackrest" }.first { access($0, X_OK) == 0 } ?? "/usr/bin/pgbackrest"
    }

    private var commonArguments: [String] {
        ["--config=\(settingsFile)"] + (stanza.isEmpty ? [] : ["--stanza=\(stanza)"])
    }

    /// The beginning of a command for Postgres' `archive_command` or `restore_command`.
    package var shellCommand: String { shellWords.replacing("%", with: "%%") }

    var shellWords: String {
        "/usr/bin/env -i " + ([program] + commonArguments).map(\.shellQuoted).joined(separator: " ")
    }

    /// One command serves both of the cluster's repositories.
    package var archiveCommand: String { instance.pushScript.archiveCommand }

    public func write(_ policy: BackupPolicy) throws {
        let text = try settings(policy)
        try Files.makeDirectory(directory)
        if let authority = policy.repository.certificateAuthority {
            _ = try Files.replaceIfDifferent(authorityFile, authority)
        }
        guard try Files.replaceIfDifferent(settingsFile, text) else { return }
        try PushScript(self).endWorkers()
        try PushScript(self).resume()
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
        // A backup leaves half of the cores to Postgres. Pushes of WAL mostly wait for the repository.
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

    /// pgBackRest knows no quoting: a value is the rest of its line, `#` and `=` included.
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

    /// Removes the settings file with its secrets.
    public func forget() throws {
        try PushScript(self).endWorkers()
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

    /// The most output that is read, enough for the names of a million WAL segments.
    private static let mostOutput = 128 << 20
    private static let mostWorkers = 8

    /// The options keep the operator's timeouts from ending the session of a backup.
    private var environment: [String: String] {
        [
            "LC_ALL": "C", "PATH": "/usr/bin:/bin", "PGOPTIONS": instance.localParameters["options"] ?? "",
            // Labels of backups are in local time, and must grow from member to member and all year.
            "TZ": "UTC",
        ]
    }

    /// Runs a command to its end, and kills it when this thread ends.
    ///
    /// - Parameters:
    ///   - isWanted: asked ten times a second; pgBackRest is killed when it says no.
    ///   - onLine: gets each line of the standard output as it comes.
    /// - Returns: the standard output.
    @discardableResult
    public func run(
        _ arguments: [String], within limit: Duration?, withWarnings: Bool = false,
        isWanted: () -> Bool = { true },
        onLine: ((String) -> Void)? = nil
    ) throws(BackupError) -> String {
        // `version` refuses all options.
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
            Self.lower(child, isBulk: isBulk)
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

    /// Takes away the agent's protection from the OOM killer, and lets Postgres go before bulk work. Workers
    /// inherit both. Either fails only for a program that has ended, or that stands lower already.
    private static func lower(_ child: ChildProcess, isBulk: Bool) {
        try? Files.overwrite("/proc/\(child.pid)/oom_score_adj", Array("0".utf8))
        if isBulk { setpriority(Int32(PRIO_PGRP.rawValue), id_t(child.pid), 10) }
    }

    /// An S3 server may quote the key in its refusal, and pgBackRest prints that.
    func withoutSecrets(_ text: String) -> String {
        let lines = (try? Files.readText(settingsFile))?.split(separator: "\n") ?? []
        let options = lines.drop { $0 != Self.secretsHeading }.prefix { !$0.hasPrefix("[") }
        // An option file may also have words like `y`, which are in every text.
        let secrets = options.compactMap { line -> String? in
            let parts = line.utf8.split(separator: UInt8(ascii: "="), maxSplits: 1)
                .map { String(decoding: $0, as: UTF8.self) }
            guard parts.count == 2 else { return nil }
            return BackupRepository.Name.secrets.contains(parts[0]) || parts[1].count >= 8 ? parts[1] : nil
        }
        return secrets.sorted { $0.count > $1.count }.reduce(text) { $0.replacing($1, with: "<hidden>") }
    }
}

extension BackupRepository.Option {
    /// pgBackRest refuses a path with `//`.
    fileprivate static func path(_ name: String, _ path: String) -> Self {
        Self(name, "/" + path.split(separator: "/").joined(separator: "/"))
    }
}

/// Why pgBackRest, or the work around it, failed.
public struct BackupError: Error, CustomStringConvertible, Sendable {
    public let description: String
    /// pgBackRest's exit status, where it ended by itself.
    public let status: Int32?

    public init(_ description: String, status: Int32? = nil) {
        (self.description, self.status) = (description, status)
    }

    init(_ exit: ChildProcess.Exit, said: String) {
        let all = said.split(whereSeparator: \.isNewline).map { line in
            // It quotes files that it can't read, encrypted ones too.
            let legible = line.unicodeScalars.prefix { $0.value >= 0x20 && $0 != "\u{FFFD}" }.prefix(400)
            return String(String.UnicodeScalarView(legible)).split(separator: " ").joined(separator: " ")
        }
        let error = all.drop { !$0.contains("ERROR:") }
        // The answer of an S3 server stands after the request's and its own headers.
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
