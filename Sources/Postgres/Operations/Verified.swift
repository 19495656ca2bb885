internal import Platform
internal import Supervision
internal import Synchronization

/// Remembers what was last verified about the local Postgres, so that it is not proven again at each
/// configuration, and which notes the operator has seen.
final class Verified: Sendable {
    private struct State {
        /// Those of the last `configure` as primary.
        var credentials: Credentials?
        /// The replication password as it was when it worked.
        var passwords: KeptPasswords?
        /// The value by which commits wait and which every walsender uses.
        var syncStandbys: SyncStandbysInForce?
        var archive: ArchiveMemory?
        /// The WAL files that a former primary had not archived when it started as a standby.
        var unarchived: [String] = []
        var told: [String: String] = [:]
        var lastStart: Instant?
        /// Runs in a row that ended with a crash soon after their start.
        var shortRuns = 0
        var analyzedUpgrade: String?
        /// The WAL that a base backup had received when it filled the disk.
        var cloneWAL: UInt64 = 0
    }

    private let state = Mutex(State())
    /// Held by a clone and by a step of an upgrade from start to end, and by whatever removes their
    /// leftovers. They run in different lanes.
    let cloneFiles = Mutex(())

    /// The data is now that of another major version.
    func forgetData() { state.withLock { $0 = State() } }

    var analyzedUpgrade: String? { state.withLock { $0.analyzedUpgrade } }
    func note(analyzedUpgrade id: String) { state.withLock { $0.analyzedUpgrade = id } }

    var credentials: Credentials? { state.withLock { $0.credentials } }
    func note(_ credentials: Credentials) { state.withLock { $0.credentials = credentials } }
    func forgetCredentials() { state.withLock { $0.credentials = nil } }

    /// Whether this password has worked before, under any verifier.
    func hasWorked(_ kept: KeptPasswords) -> Bool {
        state.withLock { $0.passwords?.password == kept.password }
    }
    func holds(_ passwords: KeptPasswords) -> Bool { state.withLock { $0.passwords == passwords } }
    func note(_ passwords: KeptPasswords) { state.withLock { $0.passwords = passwords } }

    func holds(_ syncStandbys: SyncStandbysInForce) -> Bool {
        state.withLock { $0.syncStandbys == syncStandbys }
    }
    func note(_ syncStandbys: SyncStandbysInForce) { state.withLock { $0.syncStandbys = syncStandbys } }

    /// A round that is broken off may have taken marks from the archiver, so `awaited` is handed out once.
    func archiveMemory(of subject: ArchiveMemory.Subject) -> ArchiveMemory {
        state.withLock { state in
            defer { state.archive?.awaited = [] }
            return state.archive.flatMap { $0.subject == subject ? $0 : nil } ?? ArchiveMemory(subject)
        }
    }
    func note(_ memory: ArchiveMemory) { state.withLock { $0.archive = memory } }

    func note(cloneWAL bytes: UInt64) { state.withLock { $0.cloneWAL = bytes } }
    func takeCloneWAL() -> UInt64 { state.withLock { exchange(&$0.cloneWAL, with: 0) } }

    func note(unarchived: [String]) { state.withLock { $0.unarchived = unarchived } }
    func takeUnarchived() -> [String] { state.withLock { exchange(&$0.unarchived, with: []) } }

    /// - Parameter exit: how the run before ended.
    /// - Returns: whether the last two runs crashed within five minutes of their start.
    func noteStart(after exit: GuardState.Exit?) -> Bool {
        state.withLock { state in
            let length = state.lastStart.flatMap { start in exit.map { $0.at - start } }
            let isShort = exit?.code == 1 && length.map { $0 >= .zero && $0 <= .seconds(300) } == true
            state.shortRuns = isShort ? state.shortRuns + 1 : 0
            state.lastStart = BootClock.now()
            return state.shortRuns >= 2
        }
    }

    /// Whether the text differs from the last one under this topic. Nil means that there is nothing to
    /// report.
    func isNews(_ topic: String, _ text: String?) -> Bool {
        state.withLock { state in
            defer { state.told[topic] = text }
            return text != nil && state.told[topic] != text
        }
    }
}
