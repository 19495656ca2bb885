/// The values of `pg_stat_activity.wait_event` that the agent looks for. The tests check each value against
/// every supported Postgres version, so that a renamed event is noticed.
enum WaitEvent: String, CaseIterable {
    case archiverMain = "ArchiverMain"
    case syncRep = "SyncRep"
    case recoveryRetrieveRetryInterval = "RecoveryRetrieveRetryInterval"
    case recoveryWalStream = "RecoveryWalStream"
    case recoveryConflictSnapshot = "RecoveryConflictSnapshot"
    case recoveryConflictTablespace = "RecoveryConflictTablespace"
    /// The process waits until no other process pins a buffer. PostgreSQL 19 calls this `BufferCleanup`.
    case bufferPin = "BufferPin"
    /// The name of `BufferPin` since PostgreSQL 19. Its wait event type, `Buffer`, also covers short waits
    /// for a buffer's lock, which are not recovery conflicts. The agent therefore compares the event and not
    /// its type.
    case bufferCleanup = "BufferCleanup"

    /// The startup process waits in these events when it has replayed all the WAL that it has.
    static let endOfWAL: [WaitEvent] = [.recoveryRetrieveRetryInterval, .recoveryWalStream]

    /// The startup process waits in these events when a session blocks WAL replay through a recovery conflict
    /// other than a lock.
    static let replayConflicts: [WaitEvent] = [
        .recoveryConflictSnapshot, .recoveryConflictTablespace, .bufferPin, .bufferCleanup,
    ]

    /// Returns the events as a list of SQL literals.
    static func list(_ events: [WaitEvent]) -> String {
        events.map { "'\($0.rawValue)'" }.joined(separator: ", ")
    }
}
