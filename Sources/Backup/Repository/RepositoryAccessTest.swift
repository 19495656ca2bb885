internal import Platform
public import Postgres
public import Supervision

/// One step of the test that the members run on a backup repository for `matriarch backup configure`.
///
/// All members write into a temporary pgBackRest stanza that exists only for the test. This proves that they
/// all see the same repository. It also avoids pgBackRest's internal commands, and does not touch the
/// cluster's real stanza.
public struct RepositoryAccessTest: Hashable, Codable, Sendable {
    public enum Step: String, Codable, Sendable {
        /// Every member checks that its pgBackRest and Postgres can use the repository. Nothing is written to
        /// the repository.
        case look = "look"
        /// The primary checks that the repository is empty or belongs to this cluster, and creates the
        /// temporary stanza.
        case open = "open"
        /// Every member writes a file into the temporary stanza.
        case join = "join"
        /// The primary removes the temporary stanza and the directories that the test created, which leaves
        /// the repository as it was.
        case undo = "undo"
        /// The primary removes the temporary stanza, and creates the cluster's real stanza.
        case keep = "keep"
        /// After the new backup settings are committed, the primary checks that a WAL segment arrives in the
        /// repository.
        case confirm = "confirm"

        /// The time limit for the whole step. The timeouts inside the step are shorter, so this limit is
        /// reached only if a disk hangs.
        public var limit: Duration { .seconds(self == .look ? 20 : 100) }
    }

    /// The result of one step on one member.
    public struct Outcome: Hashable, Codable, Sendable {
        public var failure: String?
        /// The name of the parameter (`archive_command` or `archive_library`) with which the operator runs
        /// their own WAL archiver; nil if there is no such archiver.
        public var ownArchiver: String?
        /// Whether Postgres needs a restart before it can archive, because `archive_mode` is off in the
        /// running server.
        public var needsRestart = false
        /// The directories that did not exist before the step `open`, parents first. They are passed back in
        /// `RepositoryAccessTest.absent`.
        public var absent: [String] = []

        public init(failure: String? = nil) { self.failure = failure }
    }

    public var step = Step.look
    public let policy: BackupPolicy
    private let stanza: String
    /// The directories that did not exist before the step `open`, parents first. The step `undo` removes them
    /// again.
    public var absent: [String] = []

    /// Whether the first or the second repository is tested. Nil means the first.
    private let rank: RepositoryOrdinal?

    public init(_ policy: BackupPolicy, as rank: RepositoryOrdinal = .first) {
        (self.policy, self.rank) = (policy, rank)
        stanza = PgBackRest.trialStanzaPrefix + SecureRandom.key().prefix(12)
    }

    private var repository: BackupRepository { policy.repository }

    /// Runs the step on this member. The call blocks, so it must not run on the agent's control thread.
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
                // This also deletes temporary stanzas that an agent left behind when it crashed during an
                // earlier test.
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
        let archiver = try RunningArchiveSettings(instance, within: .seconds(10))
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
        // If the cluster's stanza exists already, `stanza-create` changes nothing. It only checks that the
        // stanza matches this database.
        if found.contains(repository.stanza) { try create(repository.stanza, bench) }
        do { try create(stanza, bench) } catch {
            // On a full disk, pgBackRest creates the stanza's directories but not its files, so the partial
            // stanza must be removed.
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
            let archiver = try RunningArchiveSettings(instance, within: .seconds(5))
            return try tool.isWritten(policy) && archiver.command == tool.archiveCommand
                && archiver.library.isEmpty
        }
        guard isInForce else { throw BackupError("Postgres has not applied the new archive_command") }
        let began = BootClock.now()
        do throws(BackupError) {
            try tool.run(
                [PgBackRest.shortTimeoutOption, "--archive-timeout=60", "check"], within: .seconds(70))
        } catch {
            // With exit status 82 (archive timeout), pgBackRest only says that no segment arrived. The
            // archive script's error gives the actual cause, if a push has failed during this check.
            guard error.status == 82 else { throw error }
            throw BackupError(
                ArchivePushScript(tool).lastError(within: began.elapsed)
                    ?? "no WAL segment reached the archive within 60 s, and pgBackRest reported no error. "
                    + "Possible causes: the repository does not answer, or much WAL is waiting to be archived"
            )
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
        // `stanza-delete` requires a `stop` first. The stop affects only the test's own lock directory, not
        // the cluster's archiving or backups.
        try tool.run(["stop"], within: PgBackRest.briefLimit)
        try tool.run(
            [PgBackRest.shortTimeoutOption, "--force", "stanza-delete"], within: PgBackRest.briefLimit)
    }
}

/// The WAL archiving parameters of the running Postgres: `archive_mode`, `archive_command` and
/// `archive_library`.
struct RunningArchiveSettings {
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
