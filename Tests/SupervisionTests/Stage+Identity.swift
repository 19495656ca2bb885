import TestSupport

@testable import Consensus
@testable import Supervision

/// What the content of an upstream's WAL is, where its timeline numbers agree with the local ones.
enum UpstreamWAL: String {
    case same
    /// Only the local WAL's newest timeline differs.
    case twin
    /// The upstream has removed it.
    case gone
    /// The upstream has less of the same timeline.
    case behind
    /// The upstream does not answer.
    case silent
}

/// Histories and machines that have the same name or number as another.
extension Stage {
    /// Comparisons and questions to the partner end at once, as the script has said before.
    func answersAtOnce(_ order: PostgresOperation, _ job: JobID) -> Bool {
        var outcome = PostgresOutcome(result: .done, report: postgres)
        switch order {
        case .compareWAL(let plan):
            let lsn = upstreamWAL == .behind ? plan.own.lsn.bytes - 8 : 1 << 40
            let end = WALPosition(timeline: plan.upstream.timeline, lsn: LSN(lsn))
            outcome.comparison = comparison(of: plan.own, with: history(endingAt: end, knowing: []))
            if outcome.comparison == nil { outcome.result = .failed("no answer") }
        case .surveySource(let plan) where plan.purpose == .partner:
            outcome.source = SourceClusterStatus()
        default: return false
        }
        pending.append(.postgresFinished(job, outcome))
        return true
    }

    func compared(_ view: SourceClusterStatus, for order: PostgresOperation) -> SourceClusterStatus {
        guard case .surveySource(let plan) = order, let own = plan.own, let server = view.server else {
            return view
        }
        var view = view
        view.comparison = comparison(of: own, with: WALHistory(end: server.position, forks: server.forks))
        return view
    }

    private func comparison(of own: WALPosition, with theirs: WALHistory) -> WALComparison? {
        guard upstreamWAL != .silent else { return nil }
        let mine = history(endingAt: own, knowing: node?.store.data.lostBranches ?? [])
        return WALComparison(own: mine, theirs: theirs) { position in
            upstreamWAL == .gone ? nil : upstreamWAL != .twin || position.timeline < own.timeline
        }
    }

    private func history(endingAt end: WALPosition, knowing lost: [TimelineRecord]) -> WALHistory {
        var (forks, timeline) = ([TimelineFork](), end.timeline)
        while let lineage = (lost + (node?.document?.lineages ?? [])).first(where: { $0.timeline == timeline }
        ),
            let parent = lineage.parent, let lsn = lineage.switchLSN ?? lineage.startLSN
        {
            forks.insert(TimelineFork(parent: parent, child: timeline, lsn: lsn), at: 0)
            timeline = parent
        }
        return WALHistory(end: end, forks: forks)
    }

    private func address(_ host: String) -> PeerAddress { PeerAddress(member: nil, host: host, port: 5501) }

    /// The copy claims a later term and a newer state file, which would depose and fence its original.
    func speakAsCopy(_ command: ScriptCommand, of member: MemberID) {
        guard let entry = node?.hard.accepted, let recorded = entry.document.member(member) else { return }
        var copy = sender(member)
        var origin = SenderConnectionInfo(
            declared: address(command["address"] ?? recorded.address), host: "10.0.9.9")
        if !command.has("no-original") { origin.links = [(recorded.peerAddress, copy.nonce)] }
        copy.nonce = 99
        let offer = Message.offer(term: (node?.term ?? 0) + 1, entry, committed: entry.version)
        var envelope = PeerMessage(cluster: entry.document.clusterID, body: .consensus(offer))
        envelope.life = StateSequence(began: 1000, reached: 1000)
        feed(.received(envelope, from: copy, channel: 99, origin: origin))
    }

    func deliverDuplicateVerdict(_ command: ScriptCommand, from member: MemberID) {
        guard let node, let recorded = node.myRecord else { return }
        var envelope = PeerMessage(cluster: node.clusterID, body: .news)
        envelope.duplicate = DuplicateMachineNotice(
            nonce: node.nonce, original: address(command["original"] ?? recorded.address))
        feed(.received(envelope, from: sender(member), channel: nil))
    }

    func meetNamesake(_ command: ScriptCommand) {
        let dialled = command.has("dialled") ? node?.myRecord.map { address($0.address) } : nil
        feed(
            .metNamesake(
                99, SenderConnectionInfo(declared: address("10.0.9.9"), host: "10.0.9.9"), dialled: dialled))
    }
}
