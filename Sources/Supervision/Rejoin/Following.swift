import Consensus

/// The rules that make a standby stream from the right upstream server (docs/internals/rejoin.md: Rejoining).
///
/// The *gate* is a file that the walreceiver needs in order to connect. The agent closes the gate to stop
/// replication, and waits until the end of the local WAL is known (`finalWALPosition`). It then decides
/// whether the standby can stream.
extension Rule {
    static let awaitStandby = Rule(
        name: "await-standby", why: "Postgres must be running as a standby before it can follow the primary.",
        applies: { $0.postgres.state != .standby },
        action: { node in .wait(node.jobs.failureText ?? node.postgresCondition) })

    static let closeGate = Rule(
        name: "close-gate",
        why: "Before a standby follows a new timeline, it stops replication to find where its WAL ends.",
        applies: { node in
            node.postgres.report?.gate == .open
                && (!node.streamsAsDesired && !node.followsDesiredHistory || node.holdsLostBranch
                    || node.store.data.unproven != nil || node.postgres.report?.unreplayable != nil)
        },
        action: { node in
            node.mayTry(.freeze)
                ? .order(.freeze) : .wait(node.jobs.failureText ?? "the walreceiver is being stopped")
        })

    static let awaitSettled = Rule(
        name: "await-settled",
        why: "The agent waits until the end of the local WAL is known. Then it decides whether to "
            + "stream, rewind or clone.",
        applies: {
            $0.postgres.report?.gate == .closed
                && ($0.postgres.report?.finalWALPosition == nil || $0.awaitsReplay
                    || $0.postgres.report?.hasUncheckedWAL == true
                        && $0.document?.isShortOfTimeline($0.postgres.report) == true)
        },
        action: { .wait($0.unknownWALEndReason) })

    static let awaitPrimaryWord = Rule(
        name: "await-primary-word",
        why: "A standby waits for a heartbeat from the primary before it streams or discards any data.",
        applies: { $0.postgres.report?.gate == .closed && (!$0.hasPrimaryBeacon || $0.awaitsWordToRefetch) },
        action: { node in
            .wait(
                node.sourceStatus?.waitText
                    ?? "no heartbeat from \(node.document?.primary?.member.name ?? "the primary") yet")
        })

    static let aheadOfPrimary = Rule(
        name: "ahead-of-primary",
        why: "This standby has more WAL than the primary last reported, so it keeps its data and "
            + "waits instead of streaming.",
        applies: { $0.isAheadOfPrimary },
        action: { node in
            if node.store.data.state == .joining {
                return .wait(
                    "waiting for the primary to report its current WAL position, because its last "
                        + "report is older than this member's newly cloned or rewound data")
            }
            // After a restart of the primary, its last report is briefly older than the standby's WAL.
            guard node.decision.rule == "ahead-of-primary", node.now - node.ruleSince > .seconds(30) else {
                return .wait("waiting for the primary to report its current WAL position")
            }
            return .wait(
                "this member has had more WAL on the current timeline than the primary for over 30 s. "
                    + "A possible cause is that the primary was restored to an older state")
        })

    static let logIsGone = Rule(
        name: "log-is-gone",
        why: "The primary has removed WAL that this standby needs, so the standby must be cloned again.",
        applies: { $0.isWALRemoved },
        action: { node in
            guard node.isNextToClone else {
                return .wait("required WAL was removed on the primary: \(node.cloneWait)")
            }
            let lsn = node.postgres.report?.finalWALPosition.map { "\($0)" } ?? ""
            let oldest = node.missingWAL.map { "\($0)" } ?? ""
            return .giveUp(
                node.cloningRecord,
                "required WAL was removed on the primary, so this standby will be cloned again. Its WAL "
                    + "ends at \(lsn), and the primary's oldest WAL begins at \(oldest)"
            )
        })

    static let settleWithoutLog = Rule(
        name: "settle-without-log",
        why: "The primary seems to have removed WAL that this standby needs. The agent stops "
            + "replication to check what is missing.",
        applies: { node in
            node.postgres.report?.gate == .open && node.missingWAL != nil
                && (node.health.isCutOff || node.wantsArchivedWAL) && node.mayTry(.freeze)
        },
        action: { _ in .order(.freeze) })

    static let follow = Rule(
        name: "follow",
        why: "This standby shares the primary's history, so it streams the WAL that it lacks.",
        applies: { !$0.streamsAsDesired && $0.mayTry(.follow) },
        action: { node in
            guard let upstream = node.desiredUpstream else { return .wait(nil) }
            return .order(.follow(upstream))
        })

    static let becomeValid = Rule(
        name: "become-valid",
        why: "This standby is streaming and has caught up with the primary, so its data is now marked as "
            + "valid for a failover.",
        applies: { $0.store.data.state == .joining && $0.hasCaughtUp },
        action: { node in
            var record = node.store.data
            record.state = .valid
            record.intent = .standby
            return .write(record)
        })

    static let intentStandby = Rule(
        name: "intent-standby",
        why: "After a crash this member must know that it was a standby, so it records its role in "
            + "its state file.",
        applies: { $0.store.data.intent != .standby },
        action: { node in
            var record = node.store.data
            record.intent = .standby
            return .write(record)
        })

    static let configureStandby = Rule(
        name: "configure-standby",
        why: "A standby's pg_hba.conf and settings must match the cluster-wide configuration.",
        applies: { node in
            node.jobs.background == nil && node.mayTry(.configure)
                && node.managedConfiguration(asPrimary: false) != node.postgres.applied
                && (node.postgres.applied == nil || !node.isOpeningUnderWay)
        },
        action: { node in
            guard let configuration = node.managedConfiguration(asPrimary: false) else {
                return .wait(nil)
            }
            return .order(.configure(configuration))
        })

    static let standby = Rule(
        name: "standby", why: "This member is a standby and follows the primary.",
        applies: { _ in true },
        action: { node in
            if node.postgres.report?.streaming != true, !node.isWorkingOffDelay {
                let advice =
                    node.postgres.report?.unpromotable == nil ? FullDiskCloneState.fullDiskAdvice : ""
                let wait = node.sourceStatus?.waitText ?? node.replay.replayText ?? "not streaming yet"
                return .wait(node.health.hasFullDisk ? "its disk is full" + advice : wait)
            }
            return .wait(node.store.data.state == .joining ? "catching up" : nil)
        })
}

extension Node {
    /// Whether the standby already follows the desired member and timeline. If so, its application name or
    /// the upstream address can be changed without first stopping replication to check the end of the local
    /// WAL.
    fileprivate var followsDesiredHistory: Bool {
        guard let desired = desiredUpstream else { return false }
        guard let followed = postgres.followed else {
            return isFoundStreaming(from: desired) && document?.isShortOfTimeline(postgres.report) == false
        }
        // In a standby cluster the host must match too, because another host of the source cluster may have
        // different WAL under the same timeline number.
        let isSameHost = followed.address == desired.address && followed.port == desired.port
        return followed.timeline == desired.timeline && followed.member == desired.member
            && (isSameHost || desired.foreignParameters == nil)
    }

    /// Whether the primary has removed the WAL that this standby needs next. This is true only after an
    /// attempt to stream has failed, because the local WAL may extend beyond the replay position.
    var isWALRemoved: Bool {
        health.isCutOff && postgres.report?.gate == .closed && missingWAL != nil && isSourceReachable
            && !postgres.isReplayPaused
    }

    /// The LSN of the primary's oldest WAL, if this standby is not streaming and its local WAL ends before
    /// that LSN; otherwise nil. It is also nil if the upstream server is a cascading standby, which may still
    /// have the missing WAL.
    var missingWAL: LSN? {
        guard postgres.report?.streaming == false, hasPrimaryBeacon,
            let oldest = freshBeacon?.slots?.oldestLog,
            let end = (postgres.report?.finalWALPosition ?? postgres.report?.position)?.lsn, end < oldest,
            desiredUpstream?.member == document?.primary?.member
        else { return nil }
        return oldest
    }

    fileprivate var isAheadOfPrimary: Bool {
        if isPastSourceHistory { return true }
        guard postgres.report?.gate == .closed, !followsSourceAsLeader,
            let settled = postgres.report?.finalWALPosition,
            let heard = peers.beacon,
            let theirs = heard.beacon.position, theirs.timeline == settled.timeline,
            document?.primary?.timeline == theirs.timeline, heard.beacon.isWALSourceReady
        else { return false }
        return settled.lsn > theirs.lsn
    }

    /// Whether the data is catching up after a clone or rewind, Postgres runs as a standby, and no foreground
    /// operation is in progress.
    var isJoiningAtRest: Bool {
        store.data.state == .joining && jobs.foreground == nil && postgres.state == .standby
    }

    /// Whether the standby is streaming and has reached a WAL position that the primary reported after the
    /// clone or rewind.
    fileprivate var hasCaughtUp: Bool {
        guard let mark = rejoin.mark, let report = postgres.report, report.streaming, streamsAsDesired,
            let position = report.position, position.timeline == mark.position.timeline
        else { return false }
        return position.lsn >= mark.position.lsn && document?.isShortOfTimeline(report) == false
    }

    /// Whether this standby is stuck in its WAL, and has not heard the primary since it found that out. If
    /// the primary is gone, the failover needs this member's report, which no longer counts once a repair has
    /// begun.
    fileprivate var awaitsWordToRefetch: Bool {
        guard let since = postgres.stuckSince, store.data.state == .valid, !view.followsSource else {
            return false
        }
        return peers.beacon.map { $0.at <= since } ?? true
    }

    /// The server from which this standby should stream and the application name that it should use, or nil
    /// if no upstream server is known.
    fileprivate var desiredUpstream: Upstream? {
        sourceUpstream ?? (store.data.state == .valid && !hasMoved ? view.upstream : view.joiningUpstream)
    }

    /// Whether the standby is set up with the desired upstream server and application name. Either this agent
    /// configured it so, or the agent found it already streaming that way at startup.
    var streamsAsDesired: Bool {
        guard let desired = desiredUpstream, let report = postgres.report, report.gate == .open else {
            return false
        }
        if let followed = postgres.followed { return followed == desired }
        return isFoundStreaming(from: desired) && report.streamingName == desired.applicationName
    }

    /// Whether Postgres reports that it streams from the address and timeline of `upstream`. This works even
    /// if the stream was set up before this agent started. The application name is not checked, and may be
    /// outdated.
    private func isFoundStreaming(from upstream: Upstream) -> Bool {
        guard let report = postgres.report, report.streaming else { return false }
        return report.streamingFrom == "\(upstream.address):\(upstream.port)"
            && report.position?.timeline == upstream.timeline
    }
}
