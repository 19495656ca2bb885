import Consensus

/// The rules that decide when a member clones its data directory, and when a running clone or rewind is
/// cancelled (docs/internals/rejoin.md: Clones).
extension Rule {
    static let callOffCopy = Rule(
        name: "call-off-copy",
        why:
            "A clone or rewind is cancelled when the server it copies from can no longer be used, "
            + "or the node stops.",
        applies: { node in
            guard let job = node.jobs.foreground, let source = job.order.source, !job.isCancelled else {
                return false
            }
            if node.isStopping { return true }
            guard node.hasOpenLineage, node.document?.primary?.timeline != source.timeline else {
                return false
            }
            // The primary has changed, which cancels a rewind. A clone from a standby or from the backup
            // repository can continue, and a clone whose source can no longer serve it fails without being
            // cancelled.
            guard case .clone(let plan) = job.order else { return true }
            return job.isWaiting || !node.isReachable(source.member)
                || plan.systemIdentifier != node.document?.systemIdentifier
        },
        action: { .cancelOrder($0.isStopping ? "the node is being stopped" : "the primary has changed") })

    static let witness = Rule(
        name: "witness", why: "A witness holds no data.",
        applies: { $0.view.isWitness }, action: { _ in .wait(nil) })

    static let adoptData = Rule(
        name: "adopt-data",
        why: "The agent takes over an existing data directory. This member can't be promoted until it "
            + "catches up with the primary.",
        applies: { node in
            node.store.data.state == .none && node.postgres.state != .absent
                && node.postgres.report?.systemIdentifier != nil
                && node.postgres.report?.systemIdentifier == node.document?.systemIdentifier
        },
        action: { node in
            var record = node.store.data
            record.state = .joining
            record.unproven = .joining
            let past = node.postgres.report?.adoptedHistory ?? []
            if let unknown = node.document?.branchesUnknown(among: past, of: node.me) {
                record.lostBranches = unknown
            }
            return .write(record)
        })

    static let awaitPrimaryElsewhere = Rule(
        name: "await-primary-elsewhere",
        why: "This member waits until the cluster has a primary that accepts writes.",
        applies: { !$0.hasOpenLineage || $0.isPrimaryOnRecord },
        action: { node in
            if node.isPrimaryOnRecord, node.hasOpenLineage, !node.fence.isPostgresAlive {
                return .wait(
                    "this member was the last primary, and waits for a leader election before it "
                        + "starts Postgres")
            }
            return .wait(node.strandedByLoan ?? "no primary is known to accept writes")
        })

    static let reinitialize = Rule(
        name: "reinitialize", why: "An operator asked for this member to be cloned again.",
        applies: { $0.isCloneAsked && $0.isSourceReachable },
        action: { node in
            var record = node.cloningRecord
            record.copiesBegun = node.myRecord?.copiesAsked
            return .giveUp(record, "an operator asked for a new clone")
        })

    static let clone = Rule(
        name: "clone", why: "This member has no usable data, so it takes a base backup.",
        applies: {
            $0.store.data.state == .cloning && !$0.fence.isPostgresAlive && $0.mayTry(.clone)
                && $0.isSourceReachable
                && $0.hasCloneTurn && $0.awaitedCloneSource == nil
        },
        action: { node in node.clonePlan.map { .order(.clone($0)) } ?? .wait(nil) })

    static let stopForClone = Rule(
        name: "stop-for-clone", why: "Postgres must be stopped before a clone replaces its data directory.",
        applies: { $0.store.data.state == .cloning && $0.fence.isPostgresAlive },
        action: { .order(.stop(bound: $0.settings.stopTimeout)) })

    static let awaitClone = Rule(
        name: "await-clone",
        why: "A clone is waiting for a server to copy from, for its turn, or to retry after a failure.",
        applies: { $0.store.data.state == .cloning },
        action: { .wait(($0.mayTry(.clone) ? nil : $0.jobs.failureText) ?? $0.cloneWait) })

    static let markCloning = Rule(
        name: "mark-cloning",
        why: "The data is marked invalid in the state file before a clone changes it.",
        applies: { $0.postgres.state == .absent && $0.store.data.state != .cloning },
        action: { node in .write(node.cloningRecord) })
}

extension Node {
    /// The data record to write to the state file before a clone. It includes the position where the old data
    /// diverged from the cluster's history, if that is known.
    var cloningRecord: LocalDataRecord {
        var record = store.data
        record.state = .cloning
        record.intent = .standby
        if hasDiverged { record.divergence = divergence }
        return record
    }

    var isSourceReachable: Bool {
        guard let beacon = freshBeacon else { return false }
        return beacon.primary?.member == document?.primary?.member && beacon.isWALSourceReady
    }

    var isCloneAsked: Bool { myRecord.map { $0.copiesAsked > store.data.copiesBegun ?? 0 } ?? false }

    fileprivate var clonePlan: ClonePlan? {
        guard let source = cloneSource, let system = document?.systemIdentifier,
            let configuration = managedConfiguration(asPrimary: false)
        else { return nil }
        var plan = ClonePlan(
            member: me, source: source, systemIdentifier: system, configuration: configuration,
            divergence: store.data.divergence, isStray: store.data.isStray == true)
        plan.programs = view.upgrade?.currentPrograms
        plan.isSourceDamaged = isDamagedSource(source.member)
        chooseBackup(for: &plan)
        return plan
    }

    mutating func concludeClone(_ plan: ClonePlan, _ outcome: PostgresOutcome, begun: Instant) {
        if let files = outcome.damagedFiles {
            rejoin.cloneMetDamage(in: files, of: plan.source.member, at: now)
        }
        guard outcome.result == .done, store.data.state == .cloning else { return }
        jobs.dataReplaced()
        becomeJoining(afterCopySince: begun)
    }

    /// Marks the data as `joining` (catching up) after a clone or rewind that started at `begun`. If the
    /// cluster has adopted a different WAL history since then, the data is also marked as unproven, so that
    /// its WAL is compared with the upstream server's before it streams.
    mutating func becomeJoining(afterCopySince begun: Instant) {
        rejoin.copied()
        var record = store.data
        record.state = .joining
        record.divergence = nil
        record.isStray = nil
        if rejoin.isSinceHistoryChange(begun) {
            record.lostBranches = nil
            record.unproven = nil
        } else {
            record.unproven = .joining
        }
        write(record)
    }

    fileprivate mutating func giveUpData(_ record: LocalDataRecord, because reason: String) {
        rejoin.dataGivenUp(for: record.state)
        space.full.dataGivenUp()
        if document?.isReset(postgres.report) == true {
            self.record(.note, .warning, "\(me) gives up its data, because \(ClusterDocument.resetText)")
        }
        self.record(record.state == .rewinding ? .rewinding : .cloning, .notice, "\(me): \(reason)")
        write(record)
    }

    /// Advice for the operator if no leader can be elected because a switchover changed the voters and was
    /// then interrupted. Nil in any other situation.
    fileprivate var strandedByLoan: String? {
        guard raft.leader == nil, let document = raft.hard.accepted?.document, let loan = document.loan
        else { return nil }
        if let home = loan.region, document.voters.isJoint, let region = document.member(loan.target)?.region
        {
            return "there is no leader, because a move of the primary between the regions \(home) and "
                + "\(region) was interrupted. An election now needs a majority in each region. The "
                + "move continues when the regions can reach each other. If one region is gone for "
                + "good, use `matriarch quorum force`"
        }
        guard !document.voters.isMajority({ $0 != loan.target }) else { return nil }
        return
            "there is no leader, and none can be elected without \(loan.target): since a "
            + "switchover made it a voter, every majority needs its vote. Bring \(loan.target) "
            + "back. If it is gone for good, run `matriarch quorum force` on a surviving member"
    }
}

extension Action {
    /// Marks the data directory as needing a new clone or a rewind, and logs an event with the given reason.
    static func giveUp(_ record: LocalDataRecord, _ reason: String) -> Action {
        .update { $0.giveUpData(record, because: reason) }
    }
}

extension LocalDataRecord {
    /// Whether the state file says that the data directory holds the valid data of a standby, and that nobody
    /// promoted or started it by hand.
    var isKnownStandby: Bool {
        state == .valid && intent == .standby && isStray != true
    }
}
