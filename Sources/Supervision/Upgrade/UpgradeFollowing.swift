import Consensus

// This file has the rules by which each member brings its own data directory in line with the current phase
// of a major upgrade (protocol: Major upgrade).
//
// A standby "relinks" when it builds its new data directory from hard links to its own files and from the
// primary's upgraded catalogs. The "reserve" is the standby that keeps the old data for a rollback.

extension Rule {
    static let undoUpgrade = Rule(
        name: "undo-upgrade", why: "The upgrade was not completed, so the old data is made usable again.",
        applies: { $0.mustUndo },
        action: { $0.mayTry(.undoUpgrade) ? $0.orderForStage(.undo) : .wait($0.jobs.failureText) })

    static let tidyUpgrade = Rule(
        name: "tidy-upgrade",
        why: "The files left over from an upgrade are removed when no member needs them any more.",
        applies: { $0.areUpgradeFilesObsolete && $0.jobs[.upgrade] == nil && $0.mayTry(.tidyUpgrade) },
        action: { $0.orderForStage(.tidy) })

    static let relink = Rule(
        name: "relink",
        why: "After replaying all WAL of the old version, a standby stops and hard-links its files for "
            + "the new version.",
        applies: { $0.mayRelink },
        action: { node in
            guard let upgrade = node.view.upgrade else { return .wait(nil) }
            if node.fence.isPostgresAlive {
                return node.hasReplayedOldWAL
                    ? .order(.stop(bound: node.settings.stopTimeout, isPatient: true))
                    : .wait("this standby is replaying the remaining WAL of the old PostgreSQL version")
            }
            if upgrade.phase == .converting { return .wait(upgrade.summary) }
            return node.upgradeOrder(.relink(from: upgrade.member))
        })

    static let awaitUpgrade = Rule(
        name: "await-upgrade",
        why: "Postgres is not started or promoted while an upgrade or its rollback is still "
            + "switching between versions.",
        remedy:
            "if a majority of the voters is up, just wait: Matriarch completes the version "
            + "change, or undoes it if it fails. Otherwise bring the missing voters back",
        applies: { ($0.view.isHeldForUpgrade || $0.isDataBarred) && !killUnarmed.applies($0) },
        action: { .wait($0.view.upgrade?.summary) })

    static let stopOtherSystem = Rule(
        name: "stop-other-system",
        why: "This member's data is from before an upgrade or rollback, so Postgres is stopped "
            + "to keep clients from reading it.",
        applies: { $0.holdsOtherSystem && $0.fence.isPostgresAlive },
        action: { .order(.stop(bound: $0.settings.stopTimeout)) })

    static let install = Rule(
        name: "install",
        why: "The cluster has switched to the new version, so the upgraded data directory "
            + "replaces the old one.",
        applies: { $0.mustInstall },
        action: { node in
            if node.store.data.system != node.document?.systemIdentifier { return .write(node.installRecord) }
            return node.mayTry(.install) ? node.upgradeOrder(.install) : .wait(node.jobs.failureText)
        })

    static let leaveToOwnSystem = Rule(
        name: "leave-to-own-system",
        why: "This member's data is from before the cluster's upgrade or rollback, so another "
            + "member must be the leader.",
        applies: { node in
            node.holdsOtherSystem && node.isLeader && !node.isReserve && !node.isAlone
                && (!node.view.followsSource || node.nextStandbyClusterLeader != nil)
        },
        action: { node in
            guard node.fence.armedEpoch == nil else { return .disarm }
            let reserve = node.view.upgrade?.phase == .rolledBack ? node.view.upgrade?.reserve : nil
            return .release(
                to: node.restartCandidate ?? reserve, "\(node.me): \(node.upgradeRefusal ?? "")")
        })

    static let keepReserve = Rule(
        name: "keep-reserve",
        why: "One standby stays stopped and keeps the old data for `matriarch upgrade rollback`.",
        applies: { $0.isReserve && !$0.isLeader },
        action: {
            .wait(
                $0.upgradeRefusal ?? $0.postgres.report?.unusable
                    ?? "this member should keep the old data for a rollback, but its data directory can't "
                    + "be read at the moment")
        })

    static let cloneOtherSystem = Rule(
        name: "clone-other-system", why: "A member that missed an upgrade or a rollback is cloned again.",
        // The leader of a standby cluster is exempt until it has reached the source. Otherwise this rule
        // would keep the leader waiting, and the rule that probes the source would never run.
        applies: {
            $0.holdsOtherSystem && !$0.isReserve && (!$0.followsSourceAsLeader || $0.isSourceReachable)
        },
        action: { node in
            let reason = node.upgradeRefusal ?? ""
            if node.postgres.isReplayPaused {
                return .wait(
                    "\(reason). This member must be cloned again, but someone paused its WAL replay, "
                        + "which blocks the clone. To allow the clone, remove the marker file "
                        + "<data_directory>.paused, which holds no table data"
                )
            }
            guard node.isSourceReachable else {
                return .wait("\(reason). This member must be cloned again, but no primary is available")
            }
            var record = node.cloningRecord
            record.divergence = nil
            return .giveUp(record, "\(reason), so this member is cloned again")
        })
}

extension Node {
    func upgradeOrder(_ step: UpgradeStepPlan.Step) -> Action {
        guard let upgrade = view.upgrade else { return .wait(nil) }
        let programs = PostgresPrograms(major: upgrade.to, directory: upgrade.programs)
        return .order(.upgrade(UpgradeStepPlan(step: step, id: upgrade.id, programs: programs)))
    }

    /// Returns the action that performs `step` on the upgrade files on this member's disk, even if those
    /// files belong to another upgrade than the cluster's current one.
    fileprivate func orderForStage(_ step: UpgradeStepPlan.Step) -> Action {
        guard let stage = postgres.report?.upgrade else { return .wait(nil) }
        return .order(
            .upgrade(
                UpgradeStepPlan(step: step, id: stage.id, programs: PostgresPrograms(major: stage.major))))
    }

    /// Whether standbys should build their data directories for the new version: the upgrade has at least
    /// reached `pg_upgrade`, and was neither abandoned nor rolled back.
    var isRelinkWanted: Bool {
        guard let upgrade = view.upgrade else { return false }
        return upgrade.phase == .converting || upgrade.phase == .relinking || upgrade.isInForce
    }

    /// Whether this standby may stop and build its data directory for the new version. A standby that the
    /// upgrade did not wait for does so after the cluster has switched versions, as long as the primary keeps
    /// the packed catalogs.
    fileprivate var mayRelink: Bool {
        guard isRelinkWanted, let upgrade = view.upgrade, upgrade.member != me, upgrading.failure == nil,
            upgrade.former != nil || !upgrade.isInForce,
            upgradeStage?.system == nil, store.data.isKnownStandby, let report = postgres.report,
            !report.isTorn,
            report.systemIdentifier == upgrade.former?.system ?? document?.systemIdentifier
        else { return false }
        if upgrade.isInForce, isReserve || isLeader { return false }
        guard fence.isPostgresAlive else { return postgres.state == .stopped }
        guard postgres.state == .standby, let end = upgrade.stoppedAt, let mine = report.position else {
            return false
        }
        return mine.timeline == end.timeline && mine.lsn >= end.lsn && report.unpromotable == nil
    }

    fileprivate var hasReplayedOldWAL: Bool {
        guard let end = view.upgrade?.stoppedAt, let replayed = postgres.report?.replayed else {
            return false
        }
        return replayed >= end.lsn
    }

    /// The member's data record with the cluster's new system identifier, which is written before the new
    /// data directory is installed. The write also puts the committed cluster state on disk, so that a
    /// restarted agent knows about the switch to the new data.
    fileprivate var installRecord: LocalDataRecord {
        var record = store.data
        (record.system, record.lostBranches) = (document?.systemIdentifier, nil)
        guard let upgrade = view.upgrade else { return record }
        if upgrade.member == me {
            record.intent = .promoting(epoch: upgrade.term, timeline: 1)
        } else if upgrade.reserve == me || !upgrade.awaited.contains(me) {
            record.state = .joining
        }
        return record
    }

    /// Whether the upgrade files on this member's disk are no longer needed, either by this member or by a
    /// reachable standby that still has the old data.
    fileprivate var areUpgradeFilesObsolete: Bool {
        guard let stage = postgres.report?.upgrade, !mustUndo, !mustInstall else { return false }
        guard let upgrade = view.upgrade, upgrade.id == stage.id else {
            // The cluster state does not mention the upgrade that these files belong to. After a crash, that
            // state may simply be older than the upgrade, so the files are kept until the state is known to
            // be newer.
            return raft.hard.committed.map { !MajorUpgrade.began(stage.id, after: $0.version) } ?? false
        }
        if upgrade.phase == .abandoned || upgrade.phase == .rolledBack { return true }
        guard upgrade.phase == .finished, stage.step == .installed else { return false }
        return !peers.reports.contains { heard in
            isReachable(heard.member) && heard.member != me && heard.report.dataState == .valid
                && heard.report.systemIdentifier == upgrade.former?.system
        }
    }
}
