internal import Glibc
internal import Platform
public import Supervision

/// Runs pgBackRest on one repository (docs/internals/backup.md). Every call blocks.
///
/// All options are in a file of mode 0600, so that no key or passphrase appears among the arguments.
public struct PgBackRest: Sendable {
    let instance: PostgresInstance
    public let stanza: String
    /// Holds the settings file and pgBackRest's locks.
    let directory: String

    /// - Parameter directory: nil for the cluster's repository, whose files the agent keeps up to date.
    public init(_ instance: PostgresInstance, stanza: String, directory: String? = nil) {
        (self.instance, self.stanza) = (instance, stanza)
        self.directory = directory ?? instance.runtimeDirectory + "/pgbackrest"
    }

    var settingsFile: String { directory + "/pgbackrest.conf" }
    private var authorityFile: String { directory + "/ca.crt" }

    /// The program that `pgbackrest_program` names, or else the first one in the usual places.
    var program: String {
        if let named = instance.backupProgram { return named }
        let path = ChildProcess.ownEnvironment["PATH"]?.split(separator: ":").map(String.init) ?? []
        let places = [instance.binDirectory] + path.filter { $0.hasPrefix("/") } + ["/usr/local/bin"]
        return places.map { $0 + "/pgbackrest" }.first { access($0, X_OK) == 0 } ?? "/usr/bin/pgbackrest"
    }

    private var commonArguments: [String] { ["--config=\(settingsFile)", "--stanza=\(stanza)"] }

    /// The beginning of a command for Postgres' `archive_command` or `restore_command`.
    var shellCommand: String {
        ([program] + commonArguments).map {
            "'" + $0.replacing("'", with: "'\\''").replacing("%", with: "%%") + "'"
        }.joined(separator: " ")
    }

    var archiveCommand: String { shellCommand + " archive-push %p" }

    public func write(_ policy: BackupPolicy) throws {
        try Files.makeDirectory(directory)
        let repository = policy.repository
        var options = Self.place(of: repository.location) + repository.options + repository.secrets
        if let authority = repository.certificateAuthority {
            _ = try Files.replaceIfDifferent(authorityFile, authority)
            options.append(.init("repo1-storage-ca-file", authorityFile))
        }
        let text = """
            # Written by matriarchd; change it with: matriarch backup configure
            [global]
            \(options.map { "\($0.name)=\($0.value)" }.joined(separator: "\n"))
            repo1-bundle=y
            repo1-retention-full-type=time
            repo1-retention-full=\(policy.schedule.retentionDays)
            compress-type=zst
            start-fast=y
            lock-path=\(directory)
            spool-path=\(directory)
            log-level-file=off
            log-timestamp=n

            [\(stanza)]
            pg1-path=\(instance.dataDirectory)
            pg1-port=\(instance.port)
            pg1-socket-path=\(instance.socketDirectory)
            pg1-user=\(instance.clientParameters["user"] ?? instance.adminRole)
            pg1-database=\(instance.clientParameters["dbname"] ?? "postgres")

            """
        _ = try Files.replaceIfDifferent(settingsFile, text)
    }

    /// Removes the settings file with its secrets.
    public func forget() throws { if Files.exists(directory) { try Files.removeTree(directory) } }

    private static func place(of location: String) -> [BackupRepository.Option] {
        guard location.hasPrefix("s3://") else { return [.init("repo1-path", location)] }
        let parts = location.dropFirst("s3://".count).split(separator: "/").map(String.init)
        return [
            .init("repo1-type", "s3"), .init("repo1-s3-bucket", parts.first ?? ""),
            .init("repo1-path", "/" + parts.dropFirst().joined(separator: "/")),
        ]
    }

    /// The most output that is read, enough for the names of a million WAL segments.
    private static let mostOutput = 128 << 20

    /// Runs a command to its end, and kills it when this thread ends.
    ///
    /// - Parameters:
    ///   - isWanted: asked ten times a second; pgBackRest is killed when it says no.
    ///   - onLine: gets each line of the standard output as it comes.
    /// - Returns: the standard output.
    @discardableResult
    public func run(
        _ arguments: [String], within limit: Duration?, isWanted: () -> Bool = { true },
        onLine: ((String) -> Void)? = nil
    ) throws(BackupError) -> String {
        let child: ChildProcess
        do {
            child = try ChildProcess.spawn(
                executable: program, arguments: commonArguments + arguments,
                environment: PostgresInstance.plainEnvironment, workingDirectory: "/",
                standardOutput: .capture(limit: onLine == nil ? Self.mostOutput : 1 << 16),
                standardError: .capture(limit: 1 << 16), deathSignal: SIGKILL)
        } catch { throw BackupError("pgBackRest can't be run: \(error)") }
        let deadline = limit.map(Deadline.after) ?? .max
        var pending: [UInt8] = []
        let split: (ChildProcess.Stream, ArraySlice<UInt8>) -> Void = { stream, bytes in
            guard stream == .output, let onLine else { return }
            let lines = (pending + bytes).split(
                separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
            pending = Array(lines.last ?? [])
            for line in lines.dropLast() { onLine(String(decoding: line, as: UTF8.self)) }
        }
        while true {
            if let exit = child.wait(until: Deadline.after(.milliseconds(100)), onOutput: split) {
                if exit.isSuccess { return child.captured(.output) }
                throw BackupError(exit, said: child.captured(.error) + "\n" + child.captured(.output))
            }
            let isLate = Deadline.isPast(deadline)
            guard isLate || !isWanted() else { continue }
            // With its workers.
            kill(-child.pid, SIGKILL)
            _ = child.wait()
            throw BackupError(isLate ? "pgBackRest did not end in time" : "pgBackRest was stopped")
        }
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
        let lines = said.split(whereSeparator: \.isNewline).drop { !$0.contains("ERROR:") }.prefix(4)
        let text = lines.map { $0.split(separator: " ").joined(separator: " ") }.joined(separator: " | ")
        var status: Int32?
        if case .status(let number) = exit { status = number }
        self.init("pgBackRest: \(text.isEmpty ? "\(exit)" : text)", status: status)
    }
}
