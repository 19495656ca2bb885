@testable import Supervision

/// Two rules that can apply at the same time, and of which `first` must win.
struct RulePrecedence: Sendable {
    let first: Rule
    let second: Rule
    /// What would go wrong if `second` were asked first.
    let otherwise: String

    init(_ first: Rule, before second: Rule, otherwise: String) {
        self.first = first
        self.second = second
        self.otherwise = otherwise
    }

    /// The precedences that safety or progress depends on. The assumptions of the phases add more: every rule
    /// that ensures an assumption precedes all rules that rely on it.
    static let all: [RulePrecedence] = fencing + primary + failover + standby

    private static let fencing: [RulePrecedence] = [
        .init(
            .guardGone, before: .guardUnknown, otherwise: "a leader without a guard keeps its term for ever"),
        .init(
            .rolledBackFence, before: .rolledBack, otherwise: "a restored machine's Postgres keeps running"),
        .init(.overthrown, before: .orderRunning, otherwise: "a running operation delays the fencing"),
        .init(
            .promotionAbandoned, before: .orderRunning,
            otherwise: "a promotion finishes after its leader has lost the term"),
        .init(.suspendedKill, before: .suspended, otherwise: "a primary that must not resume stays alive"),
        .init(.wake, before: .suspended, otherwise: "a confirmed primary stays suspended"),
        .init(.hungFence, before: .primary, otherwise: "a hung primary keeps its role"),
        .init(
            .impairedFence, before: .postgresUnknown, otherwise: "a crashing agent dies before it acts"),
        .init(.awaitStableAgent, before: .clone, otherwise: "each new agent starts another clone"),
        .init(.impairedSwitchover, before: .primary, otherwise: "the cluster stays read-only"),
        .init(
            .switchoverSkipCheckpoint, before: .switchoverAwaitCheckpoint,
            otherwise: "a switchover waits for a checkpoint that can't finish"),
        .init(
            .callOffCopy, before: .orderRunning, otherwise: "a clone of a former primary is never cancelled"),
        .init(
            .recordOnItsWay, before: .clone,
            otherwise: "a crash during a clone leaves half a copy that the state file calls valid"),
        .init(
            .stopAfterHandover, before: .stopPostgres,
            otherwise: "stopping the primary's agent causes a failover instead of a switchover"),
        .init(.stopRelease, before: .stopped, otherwise: "the others must wait for the lease to expire"),
    ]

    private static let primary: [RulePrecedence] = [
        .init(
            .awaitUpgrade, before: .startFrozen, otherwise: "Postgres starts while its files are converted"),
        .init(
            .unfollowedSource, before: .resume, otherwise: "a primary goes on beside that of another site"),
        .init(.superseded, before: .spentEpoch, otherwise: "a closed cluster holds needless elections"),
        .init(.recordSuccessor, before: .superseded, otherwise: "a reboot opens the former source again"),
        .init(.stopForSuccessor, before: .superseded, otherwise: "the former source's primary keeps running"),
        .init(.arm, before: .awaitLease, otherwise: "the guard is never armed"),
        .init(.leaseRunsOut, before: .startPrimary, otherwise: "Postgres starts, only to be fenced at once"),
        .init(
            .awaitDoors, before: .startPrimary,
            otherwise: "clients read commits of the restarted primary that no standby has"),
        .init(.startPrimary, before: .awaitPrimary, otherwise: "the primary is never started"),
        .init(
            .switchoverWouldLoseSlots, before: .switchoverClose, otherwise: "a switchover loses logical slots"
        ),
        .init(
            .switchoverAwaitTarget, before: .switchoverClose,
            otherwise: "clients are held for a target that can't take over yet"),
        .init(
            .awaitSessions, before: .switchoverStop, otherwise: "Postgres stops before the drain ends"),
        .init(
            .switchoverClose, before: .switchoverStop,
            otherwise: "Postgres stops while clients are routed to it"),
    ]

    private static let failover: [RulePrecedence] = [
        .init(
            .freeze, before: .heldFrozen,
            otherwise: "a standby goes on acknowledging the old primary's commits"),
        .init(.heldFrozen, before: .follow, otherwise: "a frozen standby streams from the old primary again"),
        .init(
            .burnPromotion, before: .openLineage,
            otherwise: "standbys follow a timeline that was not reserved"),
        .init(.promote, before: .awaitPromotion, otherwise: "the chosen member is never promoted"),
        .init(
            .awaitLeftBehind, before: .reserveTimeline,
            otherwise: "a forced quorum promotes while the old primary may still write"),
        .init(.awaitOwnReplay, before: .reserveTimeline, otherwise: "a promotion ends at a damaged record"),
        .init(
            .rereadBeforePromotion, before: .reserveTimeline,
            otherwise: "a promotion writes a false history file"),
        .init(.reserveTimeline, before: .awaitFreeze, otherwise: "a failover never gets past the freeze"),
    ]

    private static let standby: [RulePrecedence] = [
        .init(.stopForRewind, before: .rewind, otherwise: "pg_rewind runs on a running Postgres"),
        .init(.rewind, before: .tornRewind, otherwise: "data that could be rewound is cloned"),
        .init(
            .closeGate, before: .follow, otherwise: "a standby follows a new primary without checking its WAL"
        ),
        .init(
            .awaitProof, before: .follow,
            otherwise: "different WAL under the same timeline number is accepted"),
        .init(
            .keepData, before: .markRewinding,
            otherwise: "intact data is given up for a primary that was reset"),
        .init(.distrustWAL, before: .follow, otherwise: "a standby acknowledges WAL that it can't replay"),
        .init(.markRewinding, before: .diverged, otherwise: "data that could be rewound is cloned"),
        .init(.diverged, before: .follow, otherwise: "a standby with diverged WAL streams from the primary"),
        .init(
            .aheadOfPrimary, before: .follow, otherwise: "a standby follows a primary with less WAL"),
    ]
}
