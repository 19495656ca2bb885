import Platform
import Postgres
import Supervision

/// Collects the results of the Postgres and disk probes every second, and reports the node's health. It runs
/// on the control thread, because a probe that hangs on its own thread can't report the hang.
final class HealthWatch {
    private static let interval = Duration.seconds(1)
    /// The shorter polling interval for two cases. While a probe is overdue, it keeps `hang_timeout` from
    /// being exceeded by up to a second. While a disk is nearly full, it detects sooner that the space runs
    /// out.
    private static let closeInterval = Duration.milliseconds(200)
    private static let tightBytes: UInt64 = 1 << 30
    /// While the node stays healthy and nothing changes, only one report is published per this many polls.
    private static let calmLooks = 10

    private let loop: EventLoop
    private let connection: ConnectionProbe
    private let storage: StorageProbe
    private let space: SpaceProbe
    private let resources: ResourceProbe
    let readiness: ReadinessWatch
    private let publish: (HealthReport) -> Void
    private var connectionSilence = ProbeFailureTimer()
    private var storageSilence = ProbeFailureTimer()
    private var logSilence = ProbeFailureTimer()
    private var untold = calmLooks
    private var wasCalm = true
    private var toldPercent: Int?

    init(
        loop: EventLoop, connection: ConnectionProbe, storage: StorageProbe, space: SpaceProbe,
        resources: ResourceProbe, readiness: ReadinessWatch, publish: @escaping (HealthReport) -> Void
    ) {
        self.loop = loop
        self.connection = connection
        self.storage = storage
        self.space = space
        self.resources = resources
        self.readiness = readiness
        self.publish = publish
    }

    func start() throws(SystemError) {
        try connection.start()
        try storage.start()
        try space.start()
        try resources.start()
        try readiness.start()
        pollProbes()
    }

    func want(_ isWanted: Bool) {
        connection.thread.want(isWanted)
        storage.thread.want(isWanted)
        resources.thread.want(isWanted)
    }

    private func pollProbes() {
        let report = report(at: BootClock.now())
        readiness.look(report)
        let silence = max(report.connectionSilence, report.storageSilence, report.logSilence)
        let isSilent = silence > ConnectionProbe.interval * 1.25
        let isTight = report.disk.map { $0.freeBytes < HealthWatch.tightBytes } ?? false
        space.hurry(isTight)
        let interval = isSilent || isTight ? HealthWatch.closeInterval : HealthWatch.interval
        loop.after(interval) { [weak self] in self?.pollProbes() }
        untold += 1
        let isNews = !report.isCalm || !wasCalm || report.disk?.percent != toldPercent
        guard isNews || untold >= HealthWatch.calmLooks else { return }
        (untold, toldPercent) = (0, report.disk?.percent)
        wasCalm = report.isCalm
        publish(report)
    }

    private func report(at now: Instant) -> HealthReport {
        let (session, isSessionExpected) = connection.thread.now
        let (disk, isDiskExpected) = storage.thread.now
        connectionSilence.recordObservation(passed: session.passedAt, isExpected: isSessionExpected, at: now)
        storageSilence.recordObservation(passed: disk.passedAt, isExpected: isDiskExpected, at: now)
        let (logged, isLogExpected) = resources.thread.now
        logSilence.recordObservation(passed: logged, isExpected: isLogExpected, at: now)
        var report = HealthReport(
            takenAt: now, connectionSilence: connectionSilence.length, storageSilence: storageSilence.length,
            storageError: disk.error, advice: session.advice,
            walFreeBytes: space.walFreeBytes ?? disk.freeBytes)
        (report.damage, report.sessions, report.disk) = (session.damage, session.sessions, space.fullest)
        if resources.suspectsLog { report.logSilence = logSilence.length }
        report.syncMilliseconds = disk.usualTime?.milliseconds
        if let bytes = disk.segmentBytes { report.walSegmentBytes = bytes }
        return report
    }
}
