public import Consensus
public import Supervision

/// One hash over every step of a run. Two builds with equal digests decided alike (`make same`).
///
/// It covers all that a node gives out: its effects in full, its next wake-up, the deciding rule, and the
/// answers that the daemon pulls. What an event carries is left out, as it follows from earlier effects.
public struct StepDigest: Sendable, CustomStringConvertible {
    /// `status` and `explain` cost as much as many steps.
    private static let stepsBetweenReports = 256
    private static let readLag: UInt64 = 1 << 20

    private var value: UInt64 = 0
    private var steps = 0

    public init() {}

    public var description: String { "\(String(value, radix: 16)) after \(steps) steps" }

    /// - Parameter node: as the step left it.
    public mutating func addStep(of node: Node, _ event: NodeEvent, _ effects: [NodeEffect], at now: Instant)
    {
        steps += 1
        add(now)
        add(text: node.settings.member.id.name)
        add(number: Self.number(of: event))
        for effect in effects { add(effect: effect) }
        add(node.nextWake)
        add(number: node.stateSequence.reached)
        add(text: node.decision.rule)
        add(text: node.decision.reason ?? "")
        for flag in [
            node.wantsWriteProbe, node.wantsFrequentPolling, node.wantsHealthProbes, node.isStreaming,
        ] {
            add(number: flag ? 1 : 0)
        }
        add(text: node.standbyForReads(within: Self.readLag)?.id.name ?? "")
        add(text: node.roleForOthers?.rawValue ?? "")
        add(text: node.openPrimary?.name ?? "")
        add(number: node.servedEpoch ?? 0)
        add(node.writableUntil)
        if steps.isMultiple(of: Self.stepsBetweenReports) { addReports(of: node, at: now) }
    }

    /// Adds what `status`, `explain` and the health checks would answer.
    public mutating func addReports(of node: Node, at now: Instant) {
        add(node.status(at: now))
        add(node.explanation(at: now))
        let checks = node.checks
        for line in checks.postgres(at: now) + checks.machine(at: now) + [checks.role(at: now)] {
            add(text: "\(line.name) \(line.text) \(line.isPassing)")
        }
    }

    private mutating func add(number: UInt64) { value = DigestEncoder.mix(value, number) }
    private mutating func add(text: String) { add(number: DigestEncoder.hash(text: text)) }
    private mutating func add(_ value: some Encodable) { add(number: DigestEncoder.hash(value)) }

    private mutating func add<each Part: Encodable>(_ name: String, with parts: repeat each Part) {
        add(text: name)
        for part in repeat each parts { add(part) }
    }

    private mutating func add(effect: NodeEffect) {
        switch effect {
        case .persist(let state, let token): add("persist", with: state, token)
        case .storePromise(let promise): add("promise", with: promise)
        case .send(let envelope, .member(let member)): add("send", with: envelope, member)
        case .send(let envelope, .channel(let channel)): add("reply", with: envelope, channel)
        case .send(let envelope, .everyone): add("broadcast", with: envelope)
        case .armGuard(let epoch, let deadline, let suspends):
            add(suspends ? "arm to suspend" : "arm", with: epoch, deadline)
        case .disarmGuard(let epoch): add("disarm", with: epoch)
        case .killPostgres(let reason): add("kill", with: reason)
        case .postgres(let job, let order): add("order", with: job, order)
        case .cancelOrder(let job): add("cancel", with: job)
        case .route(.primary(let epoch, let host, let port, let until)):
            add("route", with: epoch, host, port, until)
        case .route(.stay(let epoch, let host, let port, let until, let isSwitchover)):
            add("stay", with: epoch, host, port, until, isSwitchover)
        case .route(.hold(let reason, _)): add("hold", with: reason)
        case .orderProxies(let order): add("proxies", with: order)
        case .connect(let peers): add("connect", with: peers)
        case .answer(let request, let answer): add("answer", with: request, answer)
        case .record(let event): add("record", with: event)
        case .exit: add(text: "exit")
        case .startOver(let data, let origin): add("start over", with: data, origin)
        }
    }

    private static func number(of event: NodeEvent) -> UInt64 {
        switch event {
        case .tick: 1
        case .ranShort: 17
        case .crashed: 18
        case .pathsChecked: 19
        case .received: 2
        case .persisted: 3
        case .stateUnwritten: 4
        case .guardReported: 5
        case .guardLost: 6
        case .postgresReported: 7
        case .writeProbed: 8
        case .healthReported: 9
        case .postgresFinished: 10
        case .postgresProgress: 11
        case .postgresNoted: 12
        case .requested: 13
        case .readinessReported: 14
        case .proxiesAnswered: 15
        case .metNamesake: 16
        }
    }
}
