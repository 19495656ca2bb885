internal import Platform
internal import Supervision
internal import Synchronization

/// The in-memory state that operations on the local Postgres keep between runs and share between threads. It
/// records what was last verified, so that each `configure` operation need not verify it again, and which
/// messages the operator has already seen.
final class OperationCache: Sendable {
    private struct State {
        /// The credentials that the last `configure` operation applied while this member was the primary.
        var credentials: Credentials?
        /// The replication password, and its verifier on the server, at the time when the password last
        /// worked.
        var passwords: ReplicationPasswordState?
        /// The `synchronous_standby_names` that was last verified to be in force, both for commits and in
        /// every walsender.
        var syncStandbys: SyncStandbysInForce?
        var archive: ArchiveRunState?
        /// The WAL files that this member, as a former primary, had not archived when it started as a
        /// standby.
        var unarchived: [String] = []
        /// The last message that was reported to the operator, by topic.
        var told: [String: String] = [:]
        var lastStart: Instant?
        /// The number of consecutive runs of Postgres that crashed soon after their start.
        var shortRuns = 0
        /// The ID of the major upgrade after which the databases were last analyzed.
        var analyzedUpgrade: String?
        /// The amount of WAL, in bytes, that the last base backup had received when the disk became full.
        var cloneWAL: UInt64 = 0
    }

    private let state = Mutex(State())
    /// The lock on the files of a clone or a major upgrade. A clone and each upgrade step hold it from start
    /// to end, and so does the code that removes their leftover files. The lock is needed because these tasks
    /// run on different threads.
    let cloneFiles = Mutex(())

    /// Clears all remembered state. It is called when the member changes to data of another major version.
    func forgetData() { state.withLock { $0 = State() } }

    var analyzedUpgrade: String? { state.withLock { $0.analyzedUpgrade } }
    func note(analyzedUpgrade id: String) { state.withLock { $0.analyzedUpgrade = id } }

    var credentials: Credentials? { state.withLock { $0.credentials } }
    func note(_ credentials: Credentials) { state.withLock { $0.credentials = credentials } }
    func forgetCredentials() { state.withLock { $0.credentials = nil } }

    /// Whether the password in `kept` is the one that last worked, even if its verifier on the server has
    /// changed since.
    func hasWorked(_ kept: ReplicationPasswordState) -> Bool {
        state.withLock { $0.passwords?.password == kept.password }
    }
    func holds(_ passwords: ReplicationPasswordState) -> Bool { state.withLock { $0.passwords == passwords } }
    func note(_ passwords: ReplicationPasswordState) { state.withLock { $0.passwords = passwords } }

    func holds(_ syncStandbys: SyncStandbysInForce) -> Bool {
        state.withLock { $0.syncStandbys == syncStandbys }
    }
    func note(_ syncStandbys: SyncStandbysInForce) { state.withLock { $0.syncStandbys = syncStandbys } }

    /// Returns the state that the previous archive operation left for `subject`, or an empty state.
    ///
    /// The set `awaited` lists the files that were left to the archiver, and is returned only once. An
    /// interrupted archive operation may have removed the `.ready` marks of those files, so the set could be
    /// out of date.
    func archiveMemory(of subject: ArchiveRunState.TimelineArchiveSettings) -> ArchiveRunState {
        state.withLock { state in
            defer { state.archive?.awaited = [] }
            return state.archive.flatMap { $0.subject == subject ? $0 : nil } ?? ArchiveRunState(subject)
        }
    }
    func note(_ memory: ArchiveRunState) { state.withLock { $0.archive = memory } }

    func note(cloneWAL bytes: UInt64) { state.withLock { $0.cloneWAL = bytes } }
    func takeCloneWAL() -> UInt64 { state.withLock { exchange(&$0.cloneWAL, with: 0) } }

    func note(unarchived: [String]) { state.withLock { $0.unarchived = unarchived } }
    func takeUnarchived() -> [String] { state.withLock { exchange(&$0.unarchived, with: []) } }

    /// Records that Postgres is being started, and detects a crash loop.
    ///
    /// - Parameter exit: how the previous run of Postgres ended, or nil if that is unknown.
    /// - Returns: whether each of the last two runs crashed within five minutes of its start.
    func noteStart(after exit: GuardState.PostmasterExit?) -> Bool {
        state.withLock { state in
            let length = state.lastStart.flatMap { start in exit.map { $0.at - start } }
            let isShort = exit?.code == 1 && length.map { $0 >= .zero && $0 <= .seconds(300) } == true
            state.shortRuns = isShort ? state.shortRuns + 1 : 0
            state.lastStart = BootClock.now()
            return state.shortRuns >= 2
        }
    }

    /// Records `text` as the last message for `topic`, and returns whether it differs from the previous
    /// message. A nil `text` clears the topic and returns false.
    func isNews(_ topic: String, _ text: String?) -> Bool {
        state.withLock { state in
            defer { state.told[topic] = text }
            return text != nil && state.told[topic] != text
        }
    }
}
