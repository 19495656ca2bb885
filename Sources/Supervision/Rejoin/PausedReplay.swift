import Consensus

// A standby whose replay an operator has paused may hold the last copy of something, so it stays as it is
// (protocol: Paused replay).

extension Rule {
    static let resumeReplay = Rule(
        name: "resume-replay",
        why: "The agent restarts this standby so that WAL replay can resume, because Postgres was "
            + "started with replay paused.",
        applies: { node in
            node.postgres.state == .standby && node.postgres.report?.wasStartedPaused == true
                && !node.isReplayPaused && node.armedEpoch == nil && node.mayTry(.stop)
        },
        action: { .order(.stop(bound: $0.settings.stopTimeout)) })
}

extension Node {
    var isReplayPaused: Bool { postgres.report?.isReplayPaused == true }

    /// The refusal of a command that would replace the data of these members, or let them replay.
    func refusalToEndPause(of members: [MemberID]) -> CommandAnswer? {
        members.first { $0 == me ? isReplayPaused : report(of: $0)?.report.isReplayPaused == true }.map {
            .refused("WAL replay is paused on \($0): first run pg_wal_replay_resume() on \($0)")
        }
    }
}
