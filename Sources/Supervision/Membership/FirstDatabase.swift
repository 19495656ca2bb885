import Consensus

// This file has the rules by which the leader of a new cluster creates the first data directory, either by
// running initdb or by adopting existing data. Each attempt is identified by the leader's Raft term, which is
// also written to a marker in the data directory.

extension Rule {
    static let noCluster = Rule(
        name: "no-cluster",
        why: "Until this node has bootstrapped or joined a cluster, the agent does not start or change "
            + "Postgres.",
        applies: { $0.document == nil }, action: { .wait($0.seekingReason) })

    static let foundAttempt = Rule(
        name: "found-attempt",
        why: "Each bootstrap attempt is recorded, so that files left by a failed one are not used as data.",
        applies: { node in
            guard node.isLeader, node.raft.canPropose, let document = node.document,
                document.systemIdentifier == nil, document.source == nil
            else { return false }
            return document.founding != BootstrapAttempt(attempt: node.raft.term, member: node.me)
        },
        action: { node in
            guard var document = node.document else { return .wait(nil) }
            document.founding = BootstrapAttempt(attempt: node.raft.term, member: node.me)
            return .propose(document, "\(node.me) is bootstrapping the cluster")
        })

    static let foundIntent = Rule(
        name: "found-intent",
        why: "The agent notes on disk that it is creating the cluster, so that it can clean up if it "
            + "crashes midway.",
        applies: { $0.isBootstrapLeader && $0.store.data.intent != .founding(attempt: $0.raft.term) },
        action: { node in
            var record = node.store.data
            record.intent = .founding(attempt: node.raft.term)
            return .write(record)
        })

    static let foundInitialize = Rule(
        name: "found-initialize",
        why: "The agent is creating the cluster's first data directory, with initdb or by adopting "
            + "existing data.",
        applies: { node in
            node.isBootstrapLeader && (node.postgres.state == .absent || node.hasDataOfEarlierAttempt)
                && node.mayTry(.initialize)
        },
        action: { node in
            guard let document = node.document else { return .wait(nil) }
            return .order(.initialize(attempt: node.raft.term, document.credentials))
        })

    static let foundCommit = Rule(
        name: "found-commit",
        why: "The leader is finishing the bootstrap: as the last step, it records the system identifier "
            + "and the first timeline.",
        applies: { node in
            node.isBootstrapLeader && node.raft.canPropose && node.postgres.state == .stopped
                && node.postgres.report?.foundingMarker == node.raft.term
                && node.postgres.report?.systemIdentifier != nil
                && node.store.data.state == .valid
        },
        action: { node in
            guard var document = node.document else { return .wait(nil) }
            document.systemIdentifier = node.postgres.report?.systemIdentifier
            // The first timeline is 1 after initdb, but can be higher when the cluster adopts existing data.
            let timeline = node.postgres.report?.finalWALPosition?.timeline ?? 1
            let past = node.postgres.report?.adoptedHistory ?? []
            document.beginHistory(on: timeline, after: past, by: node.me, node.raft.term)
            document = document.recordingStart(at: node.postgres.report?.finalWALPosition?.lsn)
            document.primary = PrimaryRecord(member: node.me, epoch: node.raft.term, timeline: timeline)
            document.durability.current = SyncQuorum.SyncSet([node.me])
            return .propose(
                document,
                "the cluster was bootstrapped with system identifier \(document.systemIdentifier ?? 0)")
        })

    static let foundValid = Rule(
        name: "found-valid",
        why: "The cluster's first data directory is complete, and the agent is recording that it is "
            + "ready for use.",
        applies: { node in
            node.isBootstrapLeader && node.postgres.state == .stopped
                && node.postgres.report?.foundingMarker == node.raft.term && node.store.data.state != .valid
        },
        action: { node in
            var record = node.store.data
            record.state = .valid
            return .write(record)
        })

    static let foundWait = Rule(
        name: "found-wait",
        why: "No member can start Postgres until the leader has bootstrapped the cluster.",
        remedy: "if this persists, read the agent's log on the leader, which bootstraps the cluster",
        applies: { $0.document?.systemIdentifier == nil },
        action: { node in
            if let why = node.postgres.report?.unusable ?? node.jobs.failureText, node.isBootstrapLeader {
                return .wait(why)
            }
            if let why = node.sourceStatus?.waitText { return .wait(why) }
            let who = node.document?.founding?.member.name ?? node.raft.leader?.name ?? "a leader"
            return .wait("waiting for \(who) to bootstrap the cluster")
        })

    static let foundingLeftover = Rule(
        name: "founding-leftover",
        why: "The data directory of an abandoned bootstrap attempt is replaced by a clone.",
        applies: { $0.isBootstrapLeftover && $0.store.data.state != .cloning },
        action: { node in .write(node.cloningRecord) })
}

extension Node {
    /// Whether this member is the Raft leader and must create the cluster's first data directory: its
    /// bootstrap attempt for the current term is committed, and the cluster has no system identifier yet.
    fileprivate var isBootstrapLeader: Bool {
        guard isLeader, let document, document.systemIdentifier == nil else { return false }
        return document.founding == BootstrapAttempt(attempt: raft.term, member: me)
    }

    /// Whether the data directory was left by an unfinished bootstrap attempt that this member made in an
    /// earlier Raft term.
    fileprivate var hasDataOfEarlierAttempt: Bool {
        guard let marker = postgres.report?.foundingMarker, postgres.state == .stopped else { return false }
        return marker != raft.term
    }

    /// Whether the data directory is left over from this member's abandoned bootstrap attempt, while a
    /// different attempt created the cluster's database. The agent replaces a leftover directory, so both its
    /// state file and the marker in the data directory must name the abandoned attempt.
    fileprivate var isBootstrapLeftover: Bool {
        guard !fence.isPostgresAlive, foreignSystem != nil, let marker = postgres.report?.foundingMarker
        else {
            return false
        }
        return store.data.intent == .founding(attempt: marker)
    }
}
