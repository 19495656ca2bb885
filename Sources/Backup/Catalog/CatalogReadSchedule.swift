/// Decides when the primary reads a repository's catalog: periodically, after a failed read, and on request.
/// All times are in seconds of a monotonic clock.
public struct CatalogReadSchedule: Sendable {
    private enum State {
        case waiting(until: Int64)
        /// A read is running. `isRepeatRequested` says whether another read was requested after it began.
        case reading(since: Int64, isRepeatRequested: Bool)
    }

    private static let interval: Int64 = 180
    /// The shortest pause between two reads. No automatic backup starts during a read, so without a pause
    /// a series of requests could delay backups indefinitely.
    private static let shortestPause: Int64 = 2
    /// The pause after a periodic read is at least this many times as long as that read took, which limits
    /// the load on a large repository.
    private static let pauseFactor: Int64 = 20

    private var state = State.waiting(until: .min)
    private var failures = 0

    public init() {}

    public var isReading: Bool { if case .reading = state { true } else { false } }

    public func isDue(at now: Int64) -> Bool {
        if case .waiting(let time) = state { time <= now } else { false }
    }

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

    public mutating func began(at now: Int64) { state = .reading(since: now, isRepeatRequested: false) }

    /// - Parameter hasArchive: Whether the repository has an archive for the running version of Postgres. If
    ///   not, the next read follows soon, because the primary is about to register that version.
    public mutating func succeeded(at now: Int64, hasArchive: Bool) {
        guard case .reading(let began, _) = state else { return }
        failures = 0
        let least = hasArchive ? Self.interval : Self.shortestPause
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
