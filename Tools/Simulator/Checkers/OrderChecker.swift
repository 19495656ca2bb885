import Consensus
import Supervision

/// I16, I17: what is done to Postgres follows from a committed document, and nothing is destroyed before
/// the record on disk says so.
struct OrderChecker: Checker {
    let name = "I16 I17 orders"
    let sights: [Sight] = [.order]

    mutating func observe(_ seen: Observation, in world: World) -> String? {
        if case .rewinding(let machine, let source, let divergence) = seen {
            return rewinding(machine, source, divergence, world)
        }
        guard case .ordered(let machine, let order) = seen, let node = machine.agent.node else { return nil }
        switch order {
        case .follow(let upstream):
            if isPull(upstream, by: machine, node, world) || isSource(upstream, of: node) { return nil }
            guard let document = node.committed, document.hasOpenPrimary,
                document.primary?.member == upstream.member
                    || isRelay(upstream.member, for: machine, document)
                    || document.member(machine.id)?.tags.contains("replicatefrom=\(upstream.member)") == true
            else { return "\(machine.id) follows \(upstream.member), which no committed document names" }
            return nil
        case .promote(let plan): return promote(plan, node, machine)
        case .clone(let plan):
            return copy(plan.source, .cloning, node, machine)
        case .rewind(let plan): return copy(plan.source, .rewinding, node, machine)
        case .fetchWAL(let plan): return copy(plan.source, .joining, node, machine)
        case .initialize(let attempt, _):
            guard node.committed?.founding == BootstrapAttempt(attempt: attempt, member: machine.id),
                node.committed?.systemIdentifier == nil
            else { return "\(machine.id) makes a database that no committed document asks for" }
            return nil
        case .startPrimary:
            guard node.committed?.primary?.member == machine.id || node.committed?.systemIdentifier != nil
            else {
                return "\(machine.id) starts as primary and no committed document names it"
            }
            return nil
        case .startStandby, .stop, .freeze, .configure, .tendSlots, .fetchSlots, .checkpoint, .archive,
            .makeRoom, .upgrade, .surveySource, .clients, .compareWAL, .rereadWAL:
            return nil
        }
    }

    private func promote(_ plan: PromotionPlan, _ node: Node, _ machine: Machine) -> String? {
        guard let lineage = node.committed?.currentLineage, lineage.timeline == plan.timeline,
            node.committed?.followsSource == false, lineage.status == .reserved, lineage.member == machine.id,
            lineage.epoch == node.term
        else { return "\(machine.id) promotes to timeline \(plan.timeline), which is not reserved for it" }
        return nil
    }

    /// Only the leader of a standby cluster takes anything from the source, and only until the promotion.
    private func isSource(_ upstream: Upstream, of node: Node) -> Bool {
        upstream.foreignParameters != nil && node.isLeader && node.committed?.followsSource == true
    }

    /// Whether the member is a cascading standby of the machine's region that does not stream from it.
    private func isRelay(_ member: MemberID, for machine: Machine, _ document: ClusterDocument) -> Bool {
        document.relays.contains(member) && !document.relays.contains(machine.id)
            && document.member(member)?.region == document.member(machine.id)?.region
            && machine.agent.durable.data.state == .valid
    }

    /// A leader that is choosing a primary fetches WAL from a member that is frozen for its very term, under
    /// a name that counts for no commit.
    private func isPull(_ upstream: Upstream, by machine: Machine, _ node: Node, _ world: World) -> Bool {
        guard node.isLeader, node.frozenTerm == node.term,
            upstream.applicationName.hasPrefix("matriarch-join"),
            let source = world.machine(at: upstream.address)
        else { return false }
        return source.agent.durable.data.frozenTerm == node.term && !source.postgres.isWritable
    }

    private func copy(
        _ source: Upstream, _ state: DataState, _ node: Node, _ machine: Machine
    ) -> String? {
        guard let document = node.committed, document.member(machine.id) != nil else {
            return "\(machine.id) is \(state) and is no member"
        }
        guard machine.agent.durable.data.state == state else {
            return "\(machine.id) is \(state) before its record on disk says so"
        }
        // Each member of a demoted cluster is rewound to the source itself.
        let isRewoundToSource =
            state == .rewinding && source.foreignParameters != nil && document.followsSource
        // A clone may come from a standby that is offered for it; both are of the open history.
        let isOffered = state == .cloning && document.member(source.member)?.isOfferedForClones == true
        guard document.hasOpenPrimary, document.primary?.timeline == source.timeline,
            document.primary?.member == source.member || isOffered || isSource(source, of: node)
                || isRewoundToSource
        else { return "\(machine.id) is \(state) from \(source.member), which is no open primary" }
        let there = machine.postgres.directory
        // Data left by its own attempt to bootstrap may go once another member's became the cluster's.
        let isLeftover = there?.marker != nil
        let own = [document.systemIdentifier] + (document.upgrade?.systems ?? [])
        guard there == nil || isLeftover || own.contains(there?.systemIdentifier) else {
            return "\(machine.id) is about to destroy the database of another cluster"
        }
        return nil
    }

    /// Checks the document's record of where a member's WAL diverged against the truth.
    private func rewinding(
        _ machine: Machine, _ source: Machine, _ divergence: WALDivergence, _ world: World
    ) -> String? {
        guard let mine = machine.postgres.directory.map({ world.wal.whole($0.log) }),
            let theirs = source.postgres.directory?.log
        else {
            return "\(machine.id) is rewound without data"
        }
        guard world.wal.position(of: mine) == divergence.end else {
            return "\(machine.id) is rewound from \(divergence.end), and its log ends at "
                + "\(world.wal.position(of: mine))"
        }
        if world.wal.contains(mine, in: theirs) {
            return "\(machine.id) is rewound though it holds nothing that \(source.id) does not"
        }
        // A promotion that never opened is on record where its WAL ended, which may be inside a record. It
        // began before that record, so the records are those of the fork's timeline, not the promotion's.
        let fork = divergence.fork
        let parent = world.wal.history(of: mine).first { world.wal.timeline(of: $0) == fork.timeline }
        guard let parent else { return "\(machine.id) is rewound to \(fork), where its log has never been" }
        let claimed = Log(branch: parent.branch, end: fork.lsn)
        let kept = world.wal.whole(world.wal.prefix(of: claimed, upTo: fork.lsn))
        guard world.wal.contains(kept, in: mine), world.wal.contains(kept, in: theirs) else {
            return "\(machine.id) keeps WAL up to \(divergence.fork) that \(source.id) does not have"
        }
        return nil
    }
}

extension Node {
    /// What was committed as far as this member knows, read past whatever the node itself goes by.
    fileprivate var committed: ClusterDocument? { hard.committed?.document }
}
