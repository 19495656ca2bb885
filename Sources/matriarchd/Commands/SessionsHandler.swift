import Config
import Consensus
import Control
import Platform
import Postgres
import Proxy
import Supervision

/// Handles `matriarch sessions`. It sends the client three lists, page by page: the primary's backends, the
/// clients of every proxy, and the backends again. The command-line tool joins the pages, so that the agent's
/// control thread never processes more than one page at a time.
final class SessionsHandler: PeerService {
    /// The kind of list that is requested from a member. In the request, this word is followed by the key
    /// after which the page begins.
    private enum SessionListKind: String {
        case backends = "backends"
        case clients = "clients"
    }

    /// The number of backends per page. This size and `clientsPerPage` keep a page within the size limit of a
    /// frame between agents, even with the longest names.
    private static let backendsPerPage = 200
    private static let clientsPerPage = 1000
    private static let proxyTime = Duration.seconds(2)
    private static let pageTime = Duration.seconds(4)

    private let finder: ClientFinder

    init(node: any NodeView, loop: EventLoop, peers: PeerRequestDispatcher, clients: ClientFinder) {
        finder = clients
        super.init(node: node, loop: loop, peers: peers)
        peers.serve(PeerRequests.sessions) { [unowned self] question, reply in
            let words = question.split(separator: " ", maxSplits: 1).map(String.init)
            let place = words.dropFirst().first ?? ""
            switch words.first.flatMap(SessionListKind.init(rawValue:)) {
            case .backends: ownBackends(after: Int32(place) ?? 0, reply)
            case .clients: ownClients(after: place, reply)
            case nil: break
            }
        }
    }

    func handle(_ call: ControlCall) {
        guard let document = node.document, let primary = document.primary?.member else {
            return call.fail(.tryAgain, "this node does not know of a primary: see `matriarch status`")
        }
        sendBackends(of: primary, to: call, isSecondLook: false) { [self] in
            sendClients(of: document.members, to: call) { [self] in
                sendBackends(of: primary, to: call, isSecondLook: true) { call.finish() }
            }
        }
    }

    // MARK: Collecting

    private func sendBackends(
        of primary: MemberID, to call: ControlCall, isSecondLook: Bool, then done: @escaping () -> Void
    ) {
        pages(of: .backends, from: primary) { page in
            if let failure = page.failure {
                return call.fail(
                    .tryAgain, "the sessions on the primary \(primary) can't be listed: \(failure)")
            }
            var page = page
            page.isSecondLook = isSecondLook
            call.send(page)
            if page.next == nil { done() }
        }
    }

    private func sendClients(of members: [Member], to call: ControlCall, then done: @escaping () -> Void) {
        var left = members.count
        for member in members {
            pages(of: .clients, from: member.id) { page in
                var page = page
                if page.failure != nil { page.host = member.address }
                call.send(page)
                guard page.next == nil else { return }
                left -= 1
                if left == 0 { done() }
            }
        }
    }

    /// Fetches a list from `member` page by page, and calls `each` with every page. The last page has no
    /// `next`, and may report a failure.
    private func pages(
        of subject: SessionListKind, from member: MemberID, after place: String = "",
        _ each: @escaping (SessionListPage) -> Void
    ) {
        peers.ask(member, PeerRequests.sessions, "\(subject.rawValue) \(place)", within: Self.pageTime) {
            each(
                $0
                    ?? SessionListPage(
                        node: member.name, failure: "its agent does not answer, or its version is too old"))
            if let next = $0?.next { self.pages(of: subject, from: member, after: next, each) }
        }
    }

    // MARK: This node's pages

    private func ownBackends(after pid: Int32, _ done: @escaping (SessionListPage) -> Void) {
        let name = node.me.name
        guard node.servedEpoch != nil else {
            let failure = "\(name) is not in service as the primary at the moment. See `matriarch status`"
            return done(SessionListPage(node: name, failure: failure))
        }
        finder.list(after: pid, limit: Self.backendsPerPage) { found in
            guard let found else {
                return done(SessionListPage(node: name, failure: "Postgres does not answer"))
            }
            var page = SessionListPage(node: name)
            page.backends = found.map {
                .init(
                    pid: $0.pid, user: $0.user, database: $0.database, application: $0.application,
                    state: $0.state, usesTLS: $0.usesTLS, seenAs: $0.client?.description)
            }
            if found.count == Self.backendsPerPage { page.next = found.last.map { "\($0.pid)" } }
            done(page)
        }
    }

    private func ownClients(after place: String, _ done: @escaping (SessionListPage) -> Void) {
        let (name, configuration) = (node.me.name, node.configuration)
        guard configuration.peerProxyPort != 0 else { return done(SessionListPage(node: name)) }
        let deadline = Deadline.after(Self.proxyTime)
        let silence = SessionListPage(
            node: name, failure: "its proxy does not answer, or its version is too old")
        guard let call = ProxyControlRequest(in: configuration.runtimeDirectory, on: loop, until: deadline)
        else {
            return done(silence)
        }
        call.listClients { found in
            guard let found else { return done(silence) }
            let rest = found.map { (key: $0.seenAs.description, entry: $0) }.filter { $0.key > place }
            var page = SessionListPage(node: name)
            page.clients = rest.sorted { $0.key < $1.key }.prefix(Self.clientsPerPage).map { key, entry in
                let address = entry.client.port == nil ? nil : entry.client.description
                return .init(seenAs: key, address: address, node: entry.node ?? name)
            }
            if rest.count > Self.clientsPerPage { page.next = page.clients.last?.seenAs }
            done(page)
        }
    }
}
