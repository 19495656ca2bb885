import Consensus
import Control
import Platform
import Supervision

/// Asks `PeerRequests` of the members, this one among them, and answers those of the others.
final class PeerQuestions {
    /// What the members have said, in the order of their names.
    struct Answers<Value> {
        struct Answer {
            let member: MemberID
            let value: Value
            let arrivedAt: Instant
            /// The round-trip time.
            let took: Duration
        }

        var all: [Answer] = []
        /// The asker must not take either kind for members that found nothing.
        var silent: [String] = []
        var unreadable: [String] = []

        subscript(member: MemberID) -> Value? { all.first { $0.member == member }?.value }
    }

    /// How long members that do not answer are waited for.
    static let timeout = Duration.seconds(1)
    /// Events per member in one answer: keeps the frame within its limit.
    static let eventLimit = 300

    private typealias Server<Question, Answer> = (Question, _ reply: @escaping (Answer) -> Void) -> Void

    private let node: any NodeView
    private let loop: EventLoop
    private let sender: EnvelopeSender
    private let journal: EventJournal
    /// By the name of the request, for peers and for this member itself.
    private var servers: [String: (remote: Server<String, String>, local: Any)] = [:]
    /// Answers what is no `PeerRequest`: the questions of proxies.
    var serveOther: (_ text: String, _ reply: @escaping (String) -> Void) -> Void = { _, _ in }
    /// The questions whose time is not over.
    private var waiting: [UInt64: (MemberID, String) -> Void] = [:]
    private var next: UInt64 = 1

    init(node: any NodeView, loop: EventLoop, sender: EnvelopeSender, journal: EventJournal) {
        (self.node, self.loop, self.sender, self.journal) = (node, loop, sender, journal)
        serve(PeerRequests.events) { _, reply in reply(journal.newest.suffix(Self.eventLimit)) }
    }

    var others: [MemberID] { node.document?.members.map(\.id).filter { $0 != node.me } ?? [] }

    // MARK: Answering

    /// A question that can't be read gets no answer.
    func serve<Question, Answer>(
        _ request: PeerRequest<Question, Answer>,
        _ server: @escaping (Question, _ reply: @escaping (Answer) -> Void) -> Void
    ) {
        let remote: Server<String, String> = { payload, reply in
            guard let question = request.question(payload) else { return }
            server(question) { answer in
                do { reply(try JSON.text(of: answer)) } catch {
                    Log.error(
                        "internal error: the answer to the peer request '\(request.name)' can't be "
                            + "encoded: \(error)"
                    )
                }
            }
        }
        servers[request.name] = (remote, Local(server: server))
    }

    private struct Local<Question, Answer> { let server: Server<Question, Answer> }

    func answer(_ id: UInt64, _ text: String, from asker: Sender, on channel: Channel?) {
        guard let channel, node.document?.instance(of: asker.member) == asker.instance else { return }
        let reply = { [node, sender] (text: String) in
            let envelope = Envelope(cluster: node.document?.clusterID, body: .reply(id: id, text))
            sender.send(envelope, to: .channel(channel))
        }
        let parts = text.split(separator: " ", maxSplits: 1).map(String.init)
        guard let server = servers[parts.first ?? ""] else { return serveOther(text, reply) }
        server.remote(parts.count == 2 ? parts[1] : "", reply)
    }

    // MARK: Asking

    /// Asks these members. This member's own answer is waited for however long it takes.
    func askAll<Question, Answer>(
        _ members: [MemberID], _ request: PeerRequest<Question, Answer>, _ question: Question,
        within timeout: Duration = timeout, _ done: @escaping (Answers<Answer>) -> Void
    ) {
        let (me, askedAt) = (node.me, BootClock.now())
        var (answers, left, timer) = (Answers<Answer>(), Set(members), TimerID?.none)
        let id = newID()
        func settle(_ member: MemberID, _ note: () -> Void) {
            guard left.remove(member) != nil else { return }
            note()
            guard left.isEmpty else { return }
            waiting[id] = nil
            if let timer { loop.cancel(timer) }
            answers.all.sort { $0.member < $1.member }
            answers.unreadable.sort()
            done(answers)
        }
        func take(_ value: Answer?, from member: MemberID) {
            settle(member) {
                guard let value else { return answers.unreadable.append(member.name) }
                let now = BootClock.now()
                answers.all.append(.init(member: member, value: value, arrivedAt: now, took: now - askedAt))
            }
        }
        if members.isEmpty { return done(answers) }
        let remote = members.filter { $0 != me }.sorted()
        if !remote.isEmpty {
            waiting[id] = { take(JSON.read(Answer.self, from: $1.utf8), from: $0) }
            timer = loop.after(timeout) {
                for member in remote { settle(member) { answers.silent.append(member.name) } }
            }
            do { send(id, try request.text(of: question), to: remote) } catch {
                Log.error("internal error: the peer request '\(request.name)' can't be encoded: \(error)")
            }
        }
        guard members.contains(me) else { return }
        guard let local = servers[request.name]?.local as? Local<Question, Answer> else {
            preconditionFailure("nobody serves \(request.name)")
        }
        local.server(question) { take(.some($0), from: me) }
    }

    /// Asks one member. The answer is nil when there is no such member, or none that can be read comes.
    func ask<Question, Answer>(
        _ member: MemberID?, _ request: PeerRequest<Question, Answer>, _ question: Question,
        within timeout: Duration = timeout, _ done: @escaping (Answer?) -> Void
    ) {
        askAll(member.map { [$0] } ?? [], request, question, within: timeout) { done($0.all.first?.value) }
    }

    /// Repeats a question about work that goes on at a member.
    ///
    /// - Parameters:
    ///   - next: whom to ask this time, and what.
    ///   - heard: gets each answer, and how many in a row were missing. It returns the pause before the next
    ///     question, or nil to end.
    func poll<Question, Answer>(
        _ request: PeerRequest<Question, Answer>, within timeout: Duration = timeout, silences: Int = 0,
        next: @escaping () -> (MemberID?, Question), heard: @escaping (Answer?, _ silences: Int) -> Duration?
    ) {
        let (member, question) = next()
        ask(member, request, question, within: timeout) { [self] answer in
            let silences = answer == nil ? silences + 1 : 0
            guard let pause = heard(answer, silences) else { return }
            loop.after(pause) {
                self.poll(request, within: timeout, silences: silences, next: next, heard: heard)
            }
        }
    }

    /// Collects the newest events of all members, oldest first.
    func gatherEvents(_ done: @escaping ([LoggedEvent], _ silent: [String]) -> Void) {
        let own = journal.newest
        askAll(others, PeerRequests.events, "") {
            done(LoggedEvent.merged([own] + $0.all.map(\.value)), ($0.silent + $0.unreadable).sorted())
        }
    }

    /// Asks a proxy's question of another member. `answered` is called only if the answer arrives in time.
    func ask(_ member: MemberID, _ text: String, _ answered: @escaping (String) -> Void) {
        let id = newID()
        waiting[id] = { [unowned self] _, text in
            waiting[id] = nil
            answered(text)
        }
        loop.after(Self.timeout) { [weak self] in self?.waiting[id] = nil }
        send(id, text, to: [member])
    }

    func take(_ id: UInt64, _ text: String, from sender: Sender) { waiting[id]?(sender.member, text) }

    private func newID() -> UInt64 {
        defer { next += 1 }
        return next
    }

    private func send(_ id: UInt64, _ text: String, to members: [MemberID]) {
        let envelope = Envelope(cluster: node.document?.clusterID, body: .question(id: id, text))
        for member in members { sender.send(envelope, to: .member(member)) }
    }
}

/// A helper of the agent that works together with its like on the other members.
class PeerService {
    let node: any NodeView
    let loop: EventLoop
    let peers: PeerQuestions

    init(node: any NodeView, loop: EventLoop, peers: PeerQuestions) {
        (self.node, self.loop, self.peers) = (node, loop, peers)
    }
}
