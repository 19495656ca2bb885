internal import Platform
public import Postgres
public import Supervision

/// One step by which a member tests a backup repository for `matriarch backup configure`.
///
/// The members write into a stanza that exists only for the trial. That proves that they see one and the same
/// repository, takes no command that pgBackRest reserves for itself, and leaves the cluster's stanza alone.
public struct RepositoryTrial: Hashable, Codable, Sendable {
    public enum Step: String, Codable, Sendable {
        /// All members: pgBackRest and Postgres are fit for it. Nothing is written.
        case look = "look"
        /// The primary: the repository is this cluster's or empty, and gets the trial's stanza.
        case open = "open"
        /// All members: write into that stanza.
        case join = "join"
        /// The primary: leave the repository as it was found.
        case undo = "undo"
        /// The primary: replace the trial's stanza with the cluster's.
        case keep = "keep"
        /// The primary, once the policy is committed: see a WAL segment arrive.
        case confirm = "confirm"

        /// The step's own waits end sooner, unless a disk hangs.
        public var limit: Duration { .seconds(self == .look ? 20 : 100) }
    }

    public struct Outcome: Hashable, Codable, Sendable {
        public var failure: String?
        /// The setting by which the operator's own archiver runs.
        public var ownArchiver: String?
        /// `archive_mode` is off in the running Postgres.
        public var needsRestart = false
        /// See `RepositoryTrial.absent`.
        public var absent: [String] = []

        public init(failure: String? = nil) { self.failure = failure }
    }

    public var step = Step.look
    public let policy: BackupPolicy
    private let stanza: String
    /// The directories that did not exist before `open`, parents first.
    public var absent: [String] = []

    /// Nil from an agent of release 0.3.
    private let rank: RepositoryRank?

    public init(_ policy: BackupPolicy, as rank: RepositoryRank = .first) {
        (self.policy, self.rank) = (policy, rank)
        stanza = PgBackRest.trialStanzaPrefix + SecureRandom.key().prefix(12)
    }

    private var repository: BackupRepository { policy.repository }

    /// This call waits, and must not run on the control thread.
    public func run(on instance: PostgresInstance) -> Outcome {
        var outcome = Outcome()
        let bench = PgBackRest(instance, stanza: stanza, directory: "\(instance.runtimeDirectory)/\(stanza)")
        do {
            defer {
                Self.tidy(
                    "remove the temporary settings file after testing the backup repository", bench.forget)
            }
            try bench.write(policy)
            switch step {
            case .look: outcome = try look(bench)
            case .open:
                outcome.absent = RepositoryDirectory(repository)?.absentParts() ?? []
                do { try open(bench) } catch {
                    RepositoryDirectory.removeIfEmpty(outcome.absent)
                    throw error
                }
            case .join: try join(bench)
            case .undo:
                try delete(stanza, bench)
                RepositoryDirectory.removeIfEmpty(absent)
            case .keep:
                // With those that an agent left when it died.
                for name in try bench.allStanzas() where name.hasPrefix(PgBackRest.trialStanzaPrefix) {
                    try delete(name, bench)
                }
                try create(repository.stanza, bench)
            case .confirm: try confirm(instance)
            }
        } catch let error as BackupError {
            outcome.failure = error.explained(for: repository).description
        } catch { outcome.failure = "\(error)" }
        return outcome
    }

    private static func tidy(_ what: String, _ work: () throws -> Void) {
        do { try work() } catch { Log.warning("the agent can't \(what)", [("error", "\(error)")]) }
    }

    // MARK: steps

    private func look(_ bench: PgBackRest) throws -> Outcome {
        let instance = bench.instance
        try bench.checkVersion()
        try bench.checkOptions()
        try RepositoryDirectory(repository)?.checkPlace(on: instance)
        let archiver = try RunningArchiver(instance, within: .seconds(10))
        var outcome = Outcome()
        outcome.needsRestart = !archiver.isOn
        let isOurs = archiver.command.contains(PgBackRest(instance, stanza: "").directory + "/")
        if archiver.isOn, !isOurs, !["", ArchiveSettings.idleCommand].contains(archiver.command) {
            outcome.ownArchiver = "archive_command"
        }
        if archiver.isOn, !archiver.library.isEmpty { outcome.ownArchiver = "archive_library" }
        return outcome
    }

    private func open(_ bench: PgBackRest) throws {
        try RepositoryDirectory(repository)?.make()
        let found = try bench.stanzas()
        if let other = found.first(where: { $0 != repository.stanza }) {
            throw foreign(
                "(found stanza \(other), expected \(repository.stanza); two sites can share a "
                    + "repository only if they have the same cluster_name)")
        }
        // On a stanza that exists this only compares.
        if found.contains(repository.stanza) { try create(repository.stanza, bench) }
        do { try create(stanza, bench) } catch {
            // A full disk takes the directories, and refuses their files.
            Self.tidy("remove the temporary pgBackRest stanza after testing the backup repository") {
                try delete(stanza, bench)
            }
            throw error
        }
    }

    private func join(_ bench: PgBackRest) throws {
        guard try bench.allStanzas().contains(stanza) else {
            let advice =
                !repository.isDirectory
                ? "the S3 endpoint must route all members to the same server"
                : "share the directory between all data members, for example over NFS, or use S3"
            throw BackupError("this is not the same repository that the primary sees: \(advice)")
        }
        let file = "\(bench.directory)/\(SecureRandom.key().prefix(8)).trial"
        try Files.overwrite(file, Array(stanza.utf8))
        try bench.run([PgBackRest.shortTimeoutOption, "archive-push", file], within: PgBackRest.briefLimit)
    }

    private func confirm(_ instance: PostgresInstance) throws {
        let tool = PgBackRest(instance, stanza: repository.stanza, rank: rank ?? .first)
        let isInForce = try Deadline.poll(for: .seconds(20), every: .milliseconds(100)) {
            let archiver = try RunningArchiver(instance, within: .seconds(5))
            return try tool.isWritten(policy) && archiver.command == tool.archiveCommand
                && archiver.library.isEmpty
        }
        guard isInForce else { throw BackupError("Postgres has not applied the new archive_command") }
        do throws(BackupError) {
            try tool.run(
                [PgBackRest.shortTimeoutOption, "--archive-timeout=60", "check"], within: .seconds(70))
        } catch {
            // With this status pgBackRest says only that no segment has come.
            throw BackupError((error.status == 82 ? PushScript(tool).lastError : nil) ?? error.description)
        }
    }

    // MARK: stanzas

    private func foreign(_ detail: String) -> BackupError {
        BackupError(
            "the repository holds the backups of another cluster \(detail). Give each cluster a "
                + "directory or prefix of its own"
        )
    }

    private func tool(for name: String, _ bench: PgBackRest) throws -> PgBackRest {
        let tool = PgBackRest(bench.instance, stanza: name, directory: bench.directory)
        try tool.write(policy)
        return tool
    }

    private func create(_ name: String, _ bench: PgBackRest) throws {
        let arguments = [PgBackRest.shortTimeoutOption, "--no-online", "stanza-create"]
        do { try tool(for: name, bench).run(arguments, within: PgBackRest.briefLimit) } catch let error
            as BackupError where error.status == 28
        {
            throw foreign("with the same name but a different system identifier or PostgreSQL version")
        }
    }

    private func delete(_ name: String, _ bench: PgBackRest) throws {
        let tool = try tool(for: name, bench)
        // The stop concerns only the trial's own locks.
        try tool.run(["stop"], within: PgBackRest.briefLimit)
        try tool.run(
            [PgBackRest.shortTimeoutOption, "--force", "stanza-delete"], within: PgBackRest.briefLimit)
    }
}

/// How the running Postgres archives.
struct RunningArchiver {
    let isOn: Bool
    let command: String
    let library: String

    init(_ instance: PostgresInstance, within limit: Duration) throws {
        let deadline = Deadline.after(limit)
        let row = try instance.openSession(until: deadline).query(
            """
            select current_setting('archive_mode'), current_setting('archive_command'),
            current_setting('archive_library', true)
            """, until: deadline
        ).first
        (isOn, command, library) = (row?[0] != "off", row?[1] ?? "", row?[2] ?? "")
    }
}
