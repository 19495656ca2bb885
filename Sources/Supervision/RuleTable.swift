extension Rule {
    /// Every rule, in the order in which a node asks them. The first that applies wins, so the order is part
    /// of the safety argument (docs/internals/architecture.md).
    static let all: [Rule] = [
        // Fencing comes before everything else.
        guardGone, stoppedWithoutGuard, guardUnknown, duplicateMachine, rolledBackFence, rolledBack,
        leftInVain, overthrown,
        promotionAbandoned, leaseEnding, disarmTheDead,
        // A suspended primary is killed, or confirmed by a later term.
        suspendedKill, suspendedCampaign, suspendedResume, wake, suspended,
        // A primary that hangs, is slow to start or stop, or cannot write its state file, makes way.
        hungFence, abandonRecovery, abandonOrphans, halfStopped, switchoverKill, doomedRelease,
        unprovenDeath, unwrittenRelease, unwrittenHandover,
        // The rules below must not disturb what is under way.
        callOffCopy, callOffUpgrade, orderRunning, recordOnItsWay, postgresUnknown,
        // An operator stops the node or restarts its Postgres.
        stopAfterHandover, stopPostgres, announceRelease, stopRelease, stopped, restartCheckpoint,
        restartPostgres,
        // Nodes that do not belong to a cluster.
        noCluster, removed, notAMember,
        // Most voters have new addresses.
        relocate,
        // A major upgrade: the leader moves it on, and each member brings its data in line.
        abandonUpgrade, prepareUpgrade, holdClients, stopForUpgrade, beginConversion, convert, switchVersion,
        rollBackVersion, undoUpgrade, tidyUpgrade, relink, awaitUpgrade, stopOtherSystem, install,
        leaveToOwnSystem, keepReserve, cloneOtherSystem,
        // A demoted cluster stops its primary, and waits for the promotion of its source.
        stopForDemotion, beginFollowing, askSource, awaitSource, demotionCheckpoint, demotionEndIdle,
        // The leader of a standby cluster keeps up with the source.
        passSourceOn, dropReinit, recordSource, surveySource, configureHead,
        // Bootstrap, and data that does not belong to the cluster.
        unusableData, foundAttempt, foundIntent, foundInitialize, foundCommit, foundValid, foundWait,
        foundingLeftover, foreignData,
        // Primaries and standbys look after a disk that fills.
        makeRoom, cloneFullDisk, weighClone,
        // No primary opens beside a source.
        askPartner, unfollowedSource, awaitPartner,
        // The primary on record keeps its role or takes it up again.
        awaitCommit, pauseOver, resume, reopen, spentEpoch, killUnarmed, arm, awaitLease, leaseRunsOut,
        awaitDoors, startPrimary, awaitPrimary,
        // The primary maintains the synchronous set.
        configurePrimary, collapseDurability, settleDurability, changeDurability,
        // A switchover, in the order of its steps.
        switchoverOvertaken, switchoverLostTarget, finishVoters, switchoverCheckpoint,
        switchoverAwaitCheckpoint, switchoverListSlots, switchoverWouldLoseSlots, lendVote,
        switchoverAwaitTarget,
        // Sessions leave the primary, in a restart too.
        tendClients, orderProxies, restartClose, awaitSessions,
        // The switchover goes on.
        switchoverClose, switchoverStop, switchoverStopped, switchoverRelease,
        // The open primary maintains members, voters and slots.
        intentPrimary, limitWrites, startSwitchover, checkpointAfterPromotion, returnVote, retireInstance,
        shrinkVoters, removeMember, admit, redescribe, removeDead, changeLease, growVoters, changeRelays,
        changeCascades, repairSlots, recordFormerSource,
        enforceAddresses, noteAliases, endAliases, beginAliases,
        noteCertificates, stepTLS, retireKeys, retirePasswords, tendUpgrade, tendArchive,
        leaveUnready,
        primary,
        // A standby that a restart makes ready is restarted.
        restartUnready, resumeReplay,
        // Failover: a standby freezes for a later leader.
        deferStart, startFrozen, awaitDisk, freeze, endDelay, clearReplay, readLogEnd, raiseSettings,
        heldFrozen,
        // Failover: the leader chooses and promotes.
        burnPromotion, openLineage, promotionFailed, promote, awaitPromotion, paused, transfer, pullTail,
        awaitLeftBehind, reserveTimeline, stepAside, awaitFreeze,
        // Rejoining: data is cloned or rewound.
        witness, adoptData, awaitPrimaryElsewhere, reinitialize, clone, stopForClone, awaitClone,
        stopForRewind, rewind, tornRewind, markCloning,
        // Rejoining: a standby learns where its WAL ends, and whether that has diverged.
        fetchAhead, awaitStandby, closeGate, acceptProven, compareWAL, stopBeforeFork, awaitDelay,
        awaitSettled, awaitPrimaryWord, otherHistory, awaitProof, markRewinding, diverged,
        // A standby follows the primary.
        aheadOfPrimary, fetchWAL, logIsGone, settleWithoutLog, giveWay, follow, becomeValid, intentStandby,
        configureStandby, tendSlots, fetchSlots, loadSlots, releaseSyncedSlots, standby,
    ]
}
