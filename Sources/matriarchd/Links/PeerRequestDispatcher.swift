import Consensus
import Control
import Platform
import Supervision

/// Sends the requests that `PeerRequests` lists to cluster members, including this member, and collects the
/// answers. It also answers such requests from other members.
final class PeerRequestDispatcher {
    /// The members' answers to one request, sorted by member name.
    struct Answers<Value> {
        struct Answer {
            let member: MemberID
            let value: Value
            let arrivedAt: Instant
            /// The round-trip time.
            let took: Duration
        }

        var all: [Answer] = []
        /// The names of the members that did not answer in time. The caller must not treat these members, or
        /// those in `unreadable`, as having given an empty answer.
        var silent: [String] = []
        /// The names of the members whose answer could not be decoded.
        var unreadable: [String] = []

        subscript(member: MemberID) -> Value? { all.first { $0.member == member }?.value }
    }

    /// The default time to wait for the members' answers.
    static let timeout = Duration.seconds(1)
    /// The maximum number of events in one member's answer. It keeps the message within the size limit of a
    /// frame between agents.
    static let eventLimit = 300

    private typealias Server<Question, Answer> = (Question, _ reply: @escaping (Answer) -> Void) -> Void

    private let node: any NodeView
    private let loop: EventLoop
    private let sender: EnvelopeSender
    private let journal: EventJournal
    /// The handlers, by request name. `remote` serves other members and works on text. `local` serves this
    /// member without encoding anything.
    private var servers: [String: (remote: Server<String, String>, local: Any)] = [:]
    /// The handler for messages that are not a `PeerRequest`. Those are the questions that other agents
    /// forward for their proxies.
    var serveOther: (_ text: String, _ reply: @escaping (String) -> Void) -> Void = { _, _ in }
    /// The callbacks for the requests that still await answers, by request ID.
    private var waiting: [UInt64: (MemberID, String) -> Void] = [:]
    private var next: UInt64 = 1

    init(node: any NodeView, loop: EventLoop, sender: EnvelopeSender, journal: EventJournal) {
        (self.node, self.loop, self.sender, self.journal) = (node, loop, sender, journal)
        serve(PeerRequests.events) { _, reply in reply(journal.newest.suffix(Self.eventLimit)) }
    }

    var others: [MemberID] { node.document?.members.map(\.id).filter { $0 != node.me } ?? [] }

    // MARK: Answering

    /// Registers `server` as the handler for `request`. A question that can't be decoded gets no answer.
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
        servers[request.name] = (remote, LocalRequestHandler(server: server))
    }

    /// Wraps the typed handler of a request, so that it can be stored as `Any`.
    private struct LocalRequestHandler<Question, Answer> { let server: Server<Question, Answer> }

    func answer(_ id: UInt64, _ text: String, from asker: Sender, on channel: InboundLinkID?) {
        guard let channel, node.document?.instance(of: asker.member) == asker.instance else { return }
        let reply = { [node, sender] (text: String) in
            let envelope = PeerMessage(cluster: node.document?.clusterID, body: .reply(id: id, text))
            sender.send(envelope, to: .channel(channel))
        }
        let parts = text.split(separator: " ", maxSplits: 1).map(String.init)
        guard let server = servers[parts.first ?? ""] else { return serveOther(text, reply) }
        server.remote(parts.count == 2 ? parts[1] : "", reply)
    }

    // MARK: Asking

    /// Sends the question to `members`, and calls `done` when all have answered or timed out. The timeout
    /// applies only to other members: this member's own answer is always awaited.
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
        guard let local = servers[request.name]?.local as? LocalRequestHandler<Question, Answer> else {
            preconditionFailure("nobody serves \(request.name)")
        }
        local.server(question) { take(.some($0), from: me) }
    }

    /// Sends the question to one member. `done` gets nil if `member` is nil, or if no readable answer arrives
    /// in time.
    func ask<Question, Answer>(
        _ member: MemberID?, _ request: PeerRequest<Question, Answer>, _ question: Question,
        within timeout: Duration = timeout, _ done: @escaping (Answer?) -> Void
    ) {
        askAll(member.map { [$0] } ?? [], request, question, within: timeout) { done($0.all.first?.value) }
    }

    /// Sends a request repeatedly, to follow the progress of work on a member.
    ///
    /// - Parameters:
    ///   - next: returns the member to ask and the question for the next attempt.
    ///   - heard: receives each answer (nil if none came) and the number of consecutive missing answers. It
    ///     returns the delay before the next attempt, or nil to stop polling.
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

    /// Sends another member a question in the proxy's text format. `answered` is called only if the answer
    /// arrives in time.
    func ask(_ member: MemberID, _ text: String, _ answered: @escaping (String) -> Void) {
        let id = newID()
        waiting[id] = { [unowned self] _, text in
            waiting[id] = nil
            answered(text)
        }
        loop.after(Self.timeout) { [weak self] in self?.waiting[id] = nil }
        send(id, text, to: [member])
    }

    func handle(_ id: UInt64, _ text: String, from sender: Sender) { waiting[id]?(sender.member, text) }

    private func newID() -> UInt64 {
        defer { next += 1 }
        return next
    }

    private func send(_ id: UInt64, _ text: String, to members: [MemberID]) {
        let envelope = PeerMessage(cluster: node.document?.clusterID, body: .question(id: id, text))
        for member in members { sender.send(envelope, to: .member(member)) }
    }
}

/// The base class for components of the agent that exchange requests with the same component on other
/// members.
class PeerService {
    let node: any NodeView
    let loop: EventLoop
    let peers: PeerRequestDispatcher

    init(node: any NodeView, loop: EventLoop, peers: PeerRequestDispatcher) {
        (self.node, self.loop, self.peers) = (node, loop, peers)
    }
}
