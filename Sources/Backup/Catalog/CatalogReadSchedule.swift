/// Decides when the primary reads a repository's catalog: periodically, on request, and when a repository
/// returns after an outage. All times are in seconds of a monotonic clock.
public struct CatalogReadSchedule: Sendable {
    /// One of the cluster's two repositories: the one that this schedule is for, or the other one.
    public enum Repository: Sendable {
        case own, other
    }

    private enum State {
        case waiting(until: Int64)
        /// A read is running. `isRepeatRequested` says whether another read was requested after it began.
        case reading(since: Int64, isRepeatRequested: Bool)
    }

    private static let interval: Int64 = 180
    /// The pause before a read that was requested during the previous one. No automatic backup starts during
    /// a read, so without this pause a series of requests could delay backups indefinitely.
    private static let shortestPause: Int64 = 2
    /// The pause after a periodic read is at least this many times as long as that read took, which limits
    /// the load on a large repository.
    private static let pauseFactor: Int64 = 20

    private var state = State.waiting(until: .min)
    private var failures = 0
    /// The repositories to which archiving has resumed since the last read began.
    private var resumed: Set<Repository> = []
    /// Whether the last read left missing WAL files that the other repository may have.
    private var hasMissingFiles = false

    public init() {}

    public var isReading: Bool { if case .reading = state { true } else { false } }

    public func isDue(at now: Int64) -> Bool {
        guard case .waiting(let time) = state else { return false }
        return time <= now || resumed.contains(.own) || (resumed.contains(.other) && hasMissingFiles)
    }

    /// Records that archiving to a repository has resumed after an outage.
    ///
    /// When archiving to the own repository resumes, a read finds and copies the WAL that it has missed. When
    /// archiving to the other one resumes, a read copies the files that could not be fetched from it before.
    public mutating func archivingResumed(to repository: Repository) { resumed.insert(repository) }

    /// Requests a read because the repository has changed. A read that is already running may have missed
    /// the change, so another read follows it.
    public mutating func request() {
        switch state {
        case .waiting: state = .waiting(until: .min)
        case .reading(let began, _): state = .reading(since: began, isRepeatRequested: true)
        }
    }

    /// Makes the next read due immediately. The caller must cancel a read that is running.
    public mutating func restart() { state = .waiting(until: .min) }

    public mutating func began(at now: Int64) {
        (state, resumed) = (.reading(since: now, isRepeatRequested: false), [])
    }

    public mutating func succeeded(at now: Int64, with catalog: BackupCatalog) {
        guard case .reading(let began, _) = state else { return }
        (failures, hasMissingFiles) = (0, !catalog.copyableMissingFiles.isEmpty)
        // If the repository has no archive for this Postgres version yet, the catalog is reread soon, because
        // the primary is about to register the new version with pgBackRest.
        let least = catalog.archive == nil ? Self.shortestPause : Self.interval
        end(at: now, pause: max(least, Self.pauseFactor * (now - began)))
    }

    public mutating func failed(at now: Int64) {
        end(at: now, pause: min(BackupPlanner.pause(after: failures), Self.interval))
        failures += 1
    }

    private mutating func end(at now: Int64, pause: Int64) {
        guard case .reading(_, let isRepeatRequested) = state else { return }
        state = .waiting(until: now + (isRepeatRequested ? Self.shortestPause : pause))
    }
}
