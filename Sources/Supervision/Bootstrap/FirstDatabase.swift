import Consensus

// How the first leader of a new cluster runs initdb, or adopts existing data.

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
            node.isBootstrapLeader && (node.postgres.state == .absent || node.hasForeignAttempt)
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
            // The timeline is greater than 1 when the cluster adopts existing data.
            let timeline = node.postgres.report?.settled?.timeline ?? 1
            let past = node.postgres.report?.adoptedHistory ?? []
            document.beginHistory(on: timeline, after: past, by: node.me, node.raft.term)
            document.primary = PrimaryRecord(member: node.me, epoch: node.raft.term, timeline: timeline)
            document.durability.current = Durability.SyncSet([node.me])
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
            if let why = node.postgres.report?.unusable ?? node.failureText, node.isBootstrapLeader {
                return .wait(why)
            }
            if let why = node.sourceWait { return .wait(why) }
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
    /// This member leads, and its bootstrap attempt is committed and unfinished.
    var isBootstrapLeader: Bool {
        guard isLeader, let document, document.systemIdentifier == nil else { return false }
        return document.founding == BootstrapAttempt(attempt: raft.term, member: me)
    }

    /// The data directory holds what an earlier, unfinished bootstrap attempt of this member left.
    var hasForeignAttempt: Bool {
        guard let marker = postgres.report?.foundingMarker, postgres.state == .stopped else { return false }
        return marker != raft.term
    }

    /// The data directory comes from this member's own bootstrap attempt, as the state file and the marker
    /// both say, and another attempt made the cluster's database.
    var isBootstrapLeftover: Bool {
        guard !isAlive, foreignSystem != nil, let marker = postgres.report?.foundingMarker else {
            return false
        }
        return store.data.intent == .founding(attempt: marker)
    }
}
