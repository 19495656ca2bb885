import Consensus

// This file handles a standby on which an operator has paused WAL replay. Such a standby may hold the last
// copy of data that was deleted on the primary, so the agent leaves its data unchanged
// (docs/internals/rejoin.md: Paused replay).

extension Rule {
    static let resumeReplay = Rule(
        name: "resume-replay",
        why: "The agent restarts this standby so that WAL replay can resume, because Postgres was "
            + "started with replay paused.",
        applies: { node in
            node.postgres.state == .standby && node.postgres.report?.wasStartedPaused == true
                && !node.postgres.isReplayPaused && node.fence.armedEpoch == nil && node.mayTry(.stop)
        },
        action: { .order(.stop(bound: $0.settings.stopTimeout)) })
}

extension Node {
    /// Returns a refusal if WAL replay is paused on any of `members`, and nil otherwise. Commands that would
    /// replace the data of these members, or make them replay WAL, call this first.
    func refusalToEndPause(of members: [MemberID]) -> CommandAnswer? {
        members.first {
            $0 == me ? postgres.isReplayPaused : peers.report(of: $0)?.report.isReplayPaused == true
        }.map {
            .refused("WAL replay is paused on \($0): first run pg_wal_replay_resume() on \($0)")
        }
    }
}
