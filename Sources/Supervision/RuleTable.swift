extension Rule {
    /// Every rule, in the order in which a node asks them.
    static let all: [Rule] = RulePhase.all.flatMap(\.rules)
}

extension RulePhase {
    /// The rule table. A node asks the rules from top to bottom, and the first that applies decides, so the
    /// order is part of the safety argument (docs/internals/architecture.md: The rule table).
    ///
    /// Each phase assumes what it lists, and what all phases above it list. `RuleAssumptions.swift` spells
    /// these facts out. The order within a phase matters too: `RulePrecedences.swift`, in the tests, has the
    /// required pairs with their reasons.
    ///
    /// Some work is not a rule, because it must happen whichever rule decides. `Node.step` calls that work,
    /// and the comments here list each call beside the phase that it serves.
    static let all: [RulePhase] = protection + operatorsWork + primary + failover + standby

    /// These phases come first, so that nothing can delay the fencing of a primary.
    private static let protection: [RulePhase] = [
        // Beside the rules: `sendDuplicateHeartbeat` and `seekVerdict` call the peers of an excluded member,
        // and `reportFitness` tells Raft whether this member may stand for election.
        RulePhase(
            "check the guard and this machine's identity",
            [
                .guardGone, .stoppedWithoutGuard, .guardUnknown, .duplicateMachine, .rolledBackFence,
                .rolledBack,
            ]
        ),
        // Beside the rules: `renewGuard` passes each renewal of the lease to the guard.
        RulePhase(
            "fence a primary that has lost its term", assumes: [.guardHasReported, .notExcluded],
            [.leftInVain, .overthrown, .promotionAbandoned, .leaseEnding, .disarmTheDead]),
        // Beside the rules: `broadcastReportToVoters` and `giveHeadStart` let a suspended primary campaign
        // first.
        RulePhase(
            "kill or wake a suspended primary", assumes: [.noDeposedPrimary],
            [.suspendedKill, .suspendedCampaign, .suspendedResume, .wake, .suspended]),
        // Beside the rules: `watchFaults` counts failures in a row, and `observeHealth` notes hangs.
        RulePhase(
            "replace a primary that is stuck", assumes: [.notSuspended],
            [
                .hungFence, .impairedFence, .abandonRecovery, .abandonOrphans, .halfStopped, .switchoverKill,
                .doomedRelease, .unprovenDeath, .unwrittenRelease, .impairedRelease, .unwrittenHandover,
            ]),
        RulePhase(
            "wait for work in progress",
            [.callOffCopy, .callOffUpgrade, .orderRunning, .recordOnItsWay, .postgresUnknown]),
    ]

    /// These phases carry out what an operator has asked for, and set aside nodes and data that do not belong
    /// to the cluster. A cluster in normal operation passes through them without any rule applying.
    private static let operatorsWork: [RulePhase] = [
        // Beside the rules: `concludeRestart` and `expireCommands` answer the operator.
        RulePhase(
            "stop or restart on request",
            assumes: [.noForegroundOrder, .dataRecordIsDurable, .postgresIsInspected],
            [
                .stopAfterHandover, .stopPostgres, .announceRelease, .stopRelease, .stopped,
                .restartCheckpoint, .restartPostgres,
            ]),
        // Beside the rules: `seekCluster` asks to join or to found a cluster, `seekMovedVoters` looks for
        // voters at new addresses, and `tellLeftBehind` informs the members that a forced quorum dropped.
        RulePhase("become a member", [.noCluster, .removed, .notAMember, .relocate]),
        // Beside the rules: `watchUpgrade` notes the upgrade's progress.
        RulePhase(
            "upgrade to another major version", assumes: [.isMember],
            [
                .abandonUpgrade, .prepareUpgrade, .holdClients, .stopForUpgrade, .beginConversion, .convert,
                .switchVersion, .rollBackVersion, .undoUpgrade, .tidyUpgrade, .relink, .awaitUpgrade,
                .stopOtherSystem, .install, .leaveToOwnSystem, .keepReserve, .cloneOtherSystem,
            ]),
        RulePhase(
            "demote the cluster", assumes: [.dataIsNotBeingReplaced, .setAsideDataIsStopped],
            [
                .stopForDemotion, .beginFollowing, .askSource, .awaitSource, .demotionCheckpoint,
                .demotionEndIdle,
            ]
        ),
        RulePhase(
            "lead a standby cluster", assumes: [.notLeadingDemotion],
            [.passSourceOn, .dropReinit, .recordSource, .surveySource, .configureHead]),
        RulePhase(
            "create the first database, and refuse foreign data",
            [
                .unusableData, .foundAttempt, .foundIntent, .foundInitialize, .foundCommit, .foundValid,
                .foundWait, .foundingLeftover, .foreignData,
            ]),
        // Beside the rules: `watchFaults` follows the free disk space.
        RulePhase(
            "free disk space", assumes: [.clusterHasDatabase, .dataIsNotForeign],
            [.makeRoom, .cloneFullDisk, .weighClone]),
        // Beside the rules: `watchFollowers` notes which standby clusters stream, and which were promoted.
        RulePhase(
            "rule out a primary at another site",
            [.recordSuccessor, .stopForSuccessor, .superseded, .askPartner, .unfollowedSource]),
    ]

    /// These phases are for the member that the cluster document records as the primary.
    private static let primary: [RulePhase] = [
        // Beside the rules: `noteOpening` lets the clients in.
        RulePhase(
            "arm the guard and start the primary",
            [
                .awaitCommit, .pauseOver, .resume, .reopen, .spentEpoch, .killUnarmed, .arm, .awaitLease,
                .leaseRunsOut, .awaitDoors, .startPrimary, .awaitPrimary,
            ]),
        // Beside the rules: `watchSyncStandbys` notes since when too few standbys are connected.
        RulePhase(
            "maintain the synchronous set",
            assumes: [.noUnarmedPrimary, .noUpgradeHoldsClients, .leaderMayPropose, .primaryRuns],
            [
                .exemptFromNaming, .configurePrimary, .collapseDurability, .settleDurability,
                .changeDurability,
            ]),
        // Beside the rules: `watchPlannedStop` follows the target's lag and the sessions' progress.
        RulePhase(
            "prepare a switchover",
            [
                .switchoverOvertaken, .switchoverLostTarget, .finishVoters, .switchoverSkipCheckpoint,
                .switchoverCheckpoint, .switchoverAwaitCheckpoint, .switchoverListSlots,
                .switchoverWouldLoseSlots, .lendVote, .switchoverAwaitTarget,
            ]),
        RulePhase(
            "drain the sessions before a switchover or restart",
            [.tendClients, .orderProxies, .restartClose, .awaitSessions]),
        RulePhase(
            "finish a switchover",
            [.switchoverClose, .switchoverStop, .switchoverStopped, .switchoverRelease]),
        // Beside the rules: `watchRegions` follows the relays and cascades.
        RulePhase(
            "maintain the cluster", assumes: [.noSwitchoverStepIsDue],
            [
                .intentPrimary, .recordStart, .limitWrites, .startSwitchover, .checkpointAfterPromotion,
                .returnVote,
                .retireInstance, .shrinkVoters, .removeMember, .admit, .redescribe, .removeDead, .changeLease,
                .growVoters, .changeRelays, .changeCascades, .repairSlots, .recordFormerSource,
                .recordFollowers, .migrateDocument,
                .enforceAddresses, .noteAliases, .endAliases, .beginAliases, .noteCertificates, .stepTLS,
                .retireKeys, .retirePasswords, .tendUpgrade, .tendArchive, .leaveUnready,
                .impairedSwitchover, .primary,
            ]),
    ]

    /// These phases run a failover. After the promotion, the new primary continues in the phases above.
    private static let failover: [RulePhase] = [
        // Beside the rules: `evaluateReadiness` evaluates the readiness checks.
        RulePhase(
            "restart a standby to repair it", assumes: [.notPrimary], [.restartUnready, .resumeReplay]),
        // Beside the rules: the leader sends its request in `askForFreezes`, and `answerFreeze` replies.
        RulePhase(
            "start as a standby, and freeze for a failover",
            [
                .deferStart, .startFrozen, .awaitDisk, .freeze, .endDelay, .clearReplay, .readLogEnd,
                .raiseSettings, .heldFrozen,
            ]),
        // Beside the rules: `countFrozen` notes when a majority has answered, `enforcePromotionTimeout` times
        // the promotion out, and `callRoll` shortens the wait after all machines have booted.
        RulePhase(
            "choose and promote a new primary", assumes: [.followerIsNotFrozen],
            [
                .burnPromotion, .openLineage, .promotionFailed, .promote, .awaitPromotion, .paused, .transfer,
                .rereadBeforePromotion, .pullTail, .awaitLeftBehind, .awaitOwnReplay, .reserveTimeline,
                .stepAside, .awaitFreeze,
            ]),
    ]

    /// These phases make the member a standby of the current primary, and keep it one.
    private static let standby: [RulePhase] = [
        RulePhase(
            "wait for a primary", assumes: [.notLeadingFailover],
            [.witness, .adoptData, .awaitPrimaryElsewhere]),
        RulePhase(
            "clone or rewind", assumes: [.holdsData, .hasUpstreamOnRecord],
            [
                .reinitialize, .awaitStableAgent, .clone, .stopForClone, .awaitClone, .stopForRewind, .rewind,
                .tornRewind, .markCloning,
            ]),
        RulePhase(
            "check the WAL for divergence", assumes: [.dataIsComplete],
            [
                .fetchAhead, .awaitStandby, .closeGate, .acceptProven, .compareWAL, .stopBeforeFork,
                .awaitDelay, .awaitSettled, .awaitPrimaryWord, .keepData, .otherHistory, .awaitProof,
                .markRewinding, .diverged,
            ]),
        RulePhase(
            "follow the primary", assumes: [.standbyRuns, .positionsAreKnown, .notDiverged],
            [
                .distrustWAL, .stuckAgain, .rereadWAL, .aheadOfPrimary, .fetchWAL, .logIsGone,
                .settleWithoutLog, .giveWay, .follow, .becomeValid,
                .intentStandby, .configureStandby, .tendSlots, .fetchSlots, .loadSlots, .releaseSyncedSlots,
                .standby,
            ]),
    ]
}
