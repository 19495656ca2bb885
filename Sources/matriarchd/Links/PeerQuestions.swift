import Consensus
import Control
import FoundationEssentials
import Platform
import Supervision

/// Asks other agents questions that decide nothing: their events, findings, clocks and settings, and what
/// proxies need to know of the primary.
final class PeerQuestions {
    enum Question: String {
        case events = "events"
        /// The peer answers at once, so the question takes only the round trip.
        case clock = "clock"
        case findings = "findings"
        /// Asks for the peer's checks, perhaps after a round of its readiness probe.
        case checks = "checks"
        /// Asks whether the peer's Postgres accepts the settings that follow as JSON.
        case trial = "trial"
        /// Asks for the settings of the peer's Postgres.
        case settings = "settings"
        /// Asks which unlogged relations a switchover from the peer's Postgres would reset.
        case unlogged = "unlogged"
        /// Asks whether the peer's Postgres accepts the access rules that follow.
        case access = "access"
        /// Asks for the sessions of the peer's Postgres, or for the clients of its proxy.
        case sessions = "sessions"
        /// Asks the primary's agent to work on roles or databases.
        case accounts = "accounts"
        /// Asks a member to try a backup repository.
        case repository = "repository"
        /// Asks the primary's agent for a backup, or how far one has got.
        case backup = "backup"
        /// Asks a member for a restore test, or how far one has got.
        case verify = "verify"
        /// Asks the primary's agent to have its newest WAL archived.
        case restore = "restore"
        /// Asks a member to check a major upgrade, or for the result.
        case upgradeCheck = "upgrade-check"
        /// Asks the primary of a major upgrade for a piece of what it has packed for the standbys.
        case upgradeFile = "upgrade-file"
        /// Asks the reserve of a major upgrade whether it would serve after a rollback.
        case rollback = "rollback"
    }

    struct Answer {
        let member: MemberID
        let text: String
        let arrivedAt: Int64
        /// The round-trip time, in nanoseconds.
        let took: Int64

        /// The values of the answers, and the members whose answer can't be read. The asker must not take
        /// those for members that found nothing.
        static func decoded<Value: Decodable>(
            _ answers: [Answer], as type: Value.Type
        ) -> (values: [(member: MemberID, value: Value)], unreadable: [String]) {
            var (values, unreadable) = ([(member: MemberID, value: Value)](), [String]())
            for answer in answers {
                do {
                    values.append(
                        (answer.member, try JSONDecoder().decode(type, from: Data(answer.text.utf8))))
                } catch {
                    unreadable.append(answer.member.name)
                }
            }
            return (values, unreadable)
        }
    }

    private struct Waiting {
        var left: Set<MemberID>
        var answers: [Answer] = []
        let askedAt: Int64
        let done: ([Answer], _ silent: [String]) -> Void
        let timer: TimerID
    }

    /// How long members that do not answer are waited for.
    static let timeout = Duration.seconds(1)
    /// Events per member in one answer: keeps the frame within its limit.
    static let eventLimit = 300

    private let node: any NodeView
    private let loop: EventLoop
    private let sender: EnvelopeSender
    private let journal: EventJournal
    private var waiting: [UInt64: Waiting] = [:]
    /// Questions to one member that are not answered yet.
    private var asked: [UInt64: (String) -> Void] = [:]
    private var next: UInt64 = 1

    init(node: any NodeView, loop: EventLoop, sender: EnvelopeSender, journal: EventJournal) {
        self.node = node
        self.loop = loop
        self.sender = sender
        self.journal = journal
    }

    /// Asks all other members; `silent` names those that did not answer in time.
    ///
    /// - Parameters:
    ///   - matter: the payload, for questions that have one.
    ///   - only: the members to ask instead of all.
    func ask(
        _ question: Question, about matter: String? = nil, only: [MemberID]? = nil,
        within timeout: Duration = timeout,
        _ done: @escaping ([Answer], _ silent: [String]) -> Void
    ) {
        let me = node.settings.member.id
        let others = (only ?? node.document?.members.map(\.id) ?? []).filter { $0 != me }
        guard !others.isEmpty else { return done([], []) }
        let id = next
        next += 1
        let now = BootClock.now()
        let timer = loop.at(now + timeout.nanoseconds) { [unowned self] in conclude(id) }
        waiting[id] = Waiting(left: Set(others), askedAt: now, done: done, timer: timer)
        let text = question.rawValue + (matter.map { " " + $0 } ?? "")
        let envelope = Envelope(cluster: node.document?.clusterID, body: .question(id: id, text))
        for member in others { sender.send(envelope, to: .member(member)) }
    }

    /// Collects the newest events of all members, oldest first.
    func gatherEvents(_ done: @escaping ([LoggedEvent], _ silent: [String]) -> Void) {
        let own = journal.newest
        ask(.events) { answers, silent in
            let (others, unreadable) = Answer.decoded(answers, as: [LoggedEvent].self)
            done(LoggedEvent.merged([own] + others.map(\.value)), (silent + unreadable).sorted())
        }
    }

    /// Asks one member. `answered` is called only if the answer arrives in time.
    func ask(_ member: MemberID, _ text: String, _ answered: @escaping (String) -> Void) {
        let id = next
        next += 1
        asked[id] = answered
        loop.at(BootClock.now() + PeerQuestions.timeout.nanoseconds) { [weak self] in
            self?.asked[id] = nil
        }
        sender.send(
            Envelope(cluster: node.document?.clusterID, body: .question(id: id, text)),
            to: .member(member))
    }

    func take(_ id: UInt64, _ text: String, from sender: Sender) {
        if let answered = asked.removeValue(forKey: id) { return answered(text) }
        guard var line = waiting[id], line.left.remove(sender.member) != nil else { return }
        let now = BootClock.now()
        line.answers.append(
            Answer(member: sender.member, text: text, arrivedAt: now, took: now - line.askedAt))
        waiting[id] = line
        if line.left.isEmpty { conclude(id) }
    }

    private func conclude(_ id: UInt64) {
        guard let line = waiting.removeValue(forKey: id) else { return }
        loop.cancel(line.timer)
        line.done(
            line.answers.sorted { $0.member < $1.member }, line.left.map(\.name).sorted())
    }
}
