import Consensus
import Supervision

/// Short words for the trace: what happened, what was done.
enum Describe {
    static func role(_ node: Node) -> String { (node.isLeader ? "L" : "f") + String(node.term) }

    static func event(_ event: NodeEvent) -> String {
        switch event {
        case .tick: "tick"
        case .received(let envelope, let sender, _, _): "\(sender.member) \(body(envelope.body))"
        case .metNamesake: "met a namesake"
        case .persisted(let token): "persisted \(token)"
        case .stateUnwritten(let trouble):
            trouble.map { "the disk refuses: \($0)" } ?? "the disk takes writes"
        case .guardReported: "guard reports"
        case .guardLost: "guard lost"
        case .ranShort(let shortage): "short of \(shortage.resource)"
        case .crashed(let crash): "\(crash.program) has crashed"
        case .pathsChecked(let checks):
            "large packets are lost to \(checks.filter { $0.lostBytes != nil }.map(\.member))"
        case .postgresReported: "postgres reports"
        case .writeProbed(let began, _): began == nil ? "a write failed" : "a write passed"
        case .healthReported(let report): health(report)
        case .readinessReported(let report): "proofs fail: \(report.faults.map(\.check))"
        case .postgresFinished(let job, let outcome): "order \(job) \(result(outcome.result))"
        case .postgresProgress(let job, let text, _): "order \(job): \(text)"
        case .postgresNoted(let job, let text): "order \(job) notes: \(text)"
        case .proxiesAnswered(let number, let answers): "proxies answer order \(number): \(answers)"
        case .requested(_, let command): "asked \(command)"
        }
    }

    private static func health(_ report: HealthReport) -> String {
        let silences = (report.connectionSilence.milliseconds, report.storageSilence.milliseconds)
        return "probes: sessions silent for \(silences.0) ms, the disk for \(silences.1) ms"
    }

    /// Nil for what repeats without changing anything: heartbeats and their answers, renewals, routes.
    static func effect(_ effect: NodeEffect) -> String? {
        switch effect {
        case .persist(let state, let token): "persist \(token): \(durable(state))"
        case .storePromise: nil
        case .send(let envelope, let destination):
            isRoutine(envelope.body) ? nil : sent(envelope, destination)
        case .armGuard: nil
        case .disarmGuard(let epoch): "disarm guard, epoch \(epoch)"
        case .killPostgres(let reason): "kill Postgres: \(reason)"
        case .postgres(let job, let order): "order \(job): \(self.order(order))"
        case .cancelOrder(let job): "cancel order \(job)"
        case .route(let route): self.route(route)
        case .orderProxies(let order): "proxies of \(order.members), order \(order.number): \(order.step)"
        case .connect(let peers): "connect to \(peers.map(\.host).joined(separator: " "))"
        case .answer(_, let answer): "answer \(answer.verdict) \(answer.reason ?? "")"
        case .record(let event): "event \(event.kind): \(event.text)"
        case .exit: "exit"
        case .startOver: "start over as a new instance"
        }
    }

    private static func sent(_ envelope: PeerMessage, _ destination: MessageDestination) -> String {
        switch destination {
        case .member(let member): "send \(body(envelope.body)) to \(member)"
        case .channel: "answer \(body(envelope.body))"
        case .everyone: "send \(body(envelope.body)) to everyone"
        }
    }

    private static func route(_ route: Route) -> String? {
        switch route {
        case .primary: nil
        case .stay: "hold new clients"
        case .hold(let reason, _): "hold clients: \(reason)"
        }
    }

    private static func durable(_ state: DurableState) -> String {
        let vote = state.hard.votedFor.map { " vote \($0.candidate)" } ?? ""
        return "term \(state.hard.term)\(vote) accepted \(state.hard.acceptedVersion)"
            + " committed \(state.hard.committedVersion) data \(state.data.state)"
            + " frozen \(state.data.frozenTerm)"
    }

    private static func isRoutine(_ body: PeerMessage.Body) -> Bool {
        switch body {
        case .consensus(.append(let append)): append.entry == nil
        case .consensus(.appendAnswer), .founder: true
        default: false
        }
    }

    static func body(_ body: PeerMessage.Body) -> String {
        switch body {
        case .consensus(let message): self.message(message)
        case .freeze(let term): "freeze \(term)"
        case .frozen(let answer): "frozen \(answer.term) \(verdict(answer.verdict))"
        case .join: "join"
        case .joinAnswer(let answer): "join \(answer.refusal ?? "answer")"
        case .founder: "founder"
        case .foundingProposal: "founding proposal"
        case .foundingGrant: "founding grant"
        case .rolledBack(let verdict): "you were at state \(verdict.reached) before"
        case .command(_, let command): "command \(command)"
        case .commandAnswer(_, let answer): "command \(answer.verdict)"
        case .news: "news"
        case .question(_, let text): "question \(text)"
        case .reply: "reply"
        }
    }

    private static func verdict(_ verdict: FreezeAnswer.Verdict) -> String {
        switch verdict {
        case .frozen(let position): "at \(position)"
        case .pending(let why): "pending: \(why)"
        case .noData: "no data"
        case .refused(let why): "refused: \(why)"
        }
    }

    private static func message(_ message: Message<ClusterDocument>) -> String {
        switch message {
        case .preVote(let request): "preVote \(request.term)"
        case .vote(let request): "vote \(request.term)"
        case .voteAnswer(let answer):
            (answer.isPreVote ? "preVote" : "vote") + " \(answer.requestedTerm) "
                + (answer.refusal.map { "no: \($0)" } ?? "yes")
        case .append(let append):
            "append \(append.term)" + (append.entry.map { " entry \($0.version)" } ?? "")
        case .appendAnswer(let answer): "stored \(answer.stored)"
        case .timeoutNow(let message): "timeoutNow \(message.term)"
        case .release(let term): "release \(term)"
        case .offer(_, let entry, _): "offer \(entry.version)"
        }
    }

    static func order(_ order: PostgresOperation) -> String {
        switch order {
        case .initialize(let attempt, _): "initialize, attempt \(attempt)"
        case .startStandby: "start standby"
        case .startPrimary: "start primary"
        case .stop: "stop"
        case .freeze: "freeze"
        case .follow(let upstream): "follow \(upstream.member) as \(upstream.applicationName)"
        case .rereadWAL(let timeline, _): "reread the WAL of timeline \(timeline)"
        case .compareWAL(let plan): "compare \(plan.own) with \(plan.upstream.address)"
        case .promote(let plan): "promote to timeline \(plan.timeline)"
        case .clone(let plan): "clone from \(plan.source.member)"
        case .rewind(let plan): "rewind to \(plan.source.member), \(plan.divergence)"
        case .configure(let configuration): "configure, synchronous \(configuration.synchronousStandbys)"
        case .tendSlots: "tend slots"
        case .fetchSlots: "fetch slots"
        case .fetchWAL: "fetch WAL"
        case .surveySource(let plan): plan.purpose == .partner ? "ask the partner" : "survey the source"
        case .clients(let step): "clients: \(step)"
        case .checkpoint: "checkpoint"
        case .makeRoom: "make room"
        case .upgrade(let plan): "\(order.name) of upgrade \(plan.id)"
        case .archive(let plan): "archive from \(plan.from?.description ?? "the hold")"
        }
    }

    static func result(_ result: PostgresOutcome.Result) -> String {
        switch result {
        case .done: "done"
        case .promoted(let fork): "promoted to \(fork.child) at \(fork.lsn)"
        case .secured(let place): "secured at \(place)"
        case .failed(let why): "failed: \(why)"
        case .impossible(let why): "impossible: \(why)"
        }
    }
}
