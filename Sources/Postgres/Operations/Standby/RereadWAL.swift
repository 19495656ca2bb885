internal import Platform
internal import Supervision

/// Restarts a standby that receives no WAL (docs/internals/wal.md: WAL that can't be replayed).
///
/// Postgres keeps two things in memory until it stops: how far it has received WAL, so that it never fetches
/// a damaged record again, and the newest timeline that it has heard of, so that it follows no sibling of
/// that timeline.
struct RereadWAL {
    /// The timeline on which the WAL that can be replayed ends.
    let timeline: Timeline
    let forksToCut: [WALPosition]

    func run(in context: OperationContext) throws {
        let doing = "restarting the standby"
        _ = try RunningStandby(context: context).standbyPostmaster(doing)
        guard context.gate.isShut else { throw PostgresError.refused(doing, "it may still receive WAL") }
        // The files change only while Postgres is down, so that it never aims at a timeline that has no file.
        try Shutdown(context: context).stop(Shutdown.restartTimeout)
        let control = try ControlData.read(context.instance)
        try UnreplayedWAL(context: context, control: control).cut(past: forksToCut)
        let later = try context.wal.timelines(after: max(timeline, control.timeline))
        context.noteSetAside(try context.wal.setHistoriesAside(where: later.contains))
        try PostmasterLauncher(context: context).start(after: control)
    }
}

extension OperationContext {
    func noteSetAside(_ timelines: [Timeline]) {
        guard !timelines.isEmpty else { return }
        let names = timelines.map(WALNames.history).joined(separator: ", ")
        note("set aside the history files of timelines that this standby must not follow now: \(names)")
    }
}
