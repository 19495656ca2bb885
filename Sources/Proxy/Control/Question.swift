public import Platform

/// A question that the proxy asks its local agent. The agent forwards most questions to the primary's agent.
///
/// The text form of questions and answers is part of two protocols: that of the proxy's control socket, and
/// that between agents.
public struct ProxyQuestion: Hashable, Sendable {
    /// What a question asks for.
    public enum Subject: Hashable, Sendable {
        /// Asks for the client address and port of the backend with this process ID.
        case client(process: Int32)
        /// Asks whether commits complete without waiting for any standby. A cancel request is then harmless.
        case alone
        /// Asks for an answer as soon as all commits up to now are on the required number of synchronous
        /// standbys.
        case copies
        /// Asks whether a commit is waiting for synchronous standbys that do not respond.
        case stalled
        /// Asks the agent to take a snapshot of all backends, because an encrypted cancel request may follow.
        /// The answer has a *mark*, which identifies the snapshot.
        case mark
        /// Asks, after a possible cancel request was delivered, which sessions may have had an unreplicated
        /// commit cancelled since the snapshot with this mark.
        case touched(since: UInt64)
        /// Asks another agent on which port its proxy listens. Only agents send this question, and its epoch
        /// is ignored.
        case port
        /// Asks the local agent to rewrite the file of TLS keys. The epoch is ignored.
        case keys
        /// Asks for the data that decides whether a session from the primary of the epoch `since` may
        /// continue on the current primary. `role` is the session's role name, in hexadecimal.
        case admission(role: String, since: UInt64)
        /// Asks for an answer once `groups` groups of `LISTEN` sessions (one per proxy worker) are restored
        /// on the new primary, or the wait has timed out. `arrived` identifies the asking worker's group, if
        /// it has one.
        case barrier(groups: Int, arrived: UInt64?)
    }

    /// The epoch (election term) of the primary that the question is for. A primary of another epoch must not
    /// answer.
    public let epoch: UInt64
    public let subject: Subject

    public init(epoch: UInt64, _ subject: Subject) {
        self.epoch = epoch
        self.subject = subject
    }

    public init?(_ text: String) {
        let words = text.split(separator: " ").map(String.init)
        guard let epoch = words.first.flatMap({ UInt64($0) }) else { return nil }
        switch (words.dropFirst().first, words.count) {
        case ("client", 3):
            guard let process = Int32(words[2]) else { return nil }
            self.init(epoch: epoch, .client(process: process))
        case ("alone", 2): self.init(epoch: epoch, .alone)
        case ("copies", 2): self.init(epoch: epoch, .copies)
        case ("stalled", 2): self.init(epoch: epoch, .stalled)
        case ("mark", 2): self.init(epoch: epoch, .mark)
        case ("touched", 3):
            guard let mark = UInt64(words[2]) else { return nil }
            self.init(epoch: epoch, .touched(since: mark))
        case ("port", 2): self.init(epoch: epoch, .port)
        case ("keys", 2): self.init(epoch: epoch, .keys)
        case ("admission", 4):
            guard let since = UInt64(words[3]) else { return nil }
            self.init(epoch: epoch, .admission(role: words[2], since: since))
        case ("barrier", 4):
            guard let groups = Int(words[2]) else { return nil }
            self.init(epoch: epoch, .barrier(groups: groups, arrived: UInt64(words[3])))
        default: return nil
        }
    }

    public var text: String {
        switch subject {
        case .stalled: "\(epoch) stalled"
        case .mark: "\(epoch) mark"
        case .touched(let mark): "\(epoch) touched \(mark)"
        case .port: "\(epoch) port"
        case .keys: "\(epoch) keys"
        case .admission(let role, let since): "\(epoch) admission \(role) \(since)"
        case .barrier(let groups, let arrived):
            "\(epoch) barrier \(groups) \(arrived.map(String.init) ?? "-")"
        case .client(let process): "\(epoch) client \(process)"
        case .alone: "\(epoch) alone"
        case .copies: "\(epoch) copies"
        }
    }
}

/// An agent's answer to a `ProxyQuestion`.
public enum ProxyAnswer: Hashable, Sendable {
    /// The backend's client address and port, as Postgres sees them; nil if there is no such client.
    case client(SocketAddress?)
    case alone(Bool)
    case copied
    case stalled(Bool)
    /// The ID of the snapshot of all backends, and the hosts from which the primary's clients connect.
    /// `hosts` is nil if they could be any hosts.
    case marked(UInt64, hosts: [String]?)
    /// The client ports, as Postgres sees them, of the sessions that a cancel request may have affected; nil
    /// for all sessions.
    case touched(Set<UInt16>?)
    case port(Int)
    /// The file of TLS keys is up to date.
    case written
    /// The LSN at which the cluster's history forks from the earlier primary's WAL, and the role's SCRAM
    /// verifier. Each is nil if the agent can't provide it.
    case admission(historyEnd: UInt64?, verifier: SCRAMVerifier?)
    /// The wait for the `LISTEN` sessions is over. `isInTime` is true if the asking worker's `LISTEN`
    /// sessions were restored before any other session was let in, so that they missed no notification.
    case passed(isInTime: Bool)

    public init?(_ text: String) {
        let words = text.split(separator: " ").map(String.init)
        switch (words.first, words.count) {
        case ("copied", 1): self = .copied
        case ("written", 1): self = .written
        case ("alone", 1): self = .alone(true)
        case ("waiting", 1): self = .alone(false)
        case ("client", 1): self = .client(nil)
        case ("client", 3):
            guard let port = UInt16(words[2]), let address = SocketAddress(host: words[1], port: port) else {
                return nil
            }
            self = .client(address)
        case ("stalled", 1): self = .stalled(true)
        case ("flowing", 1): self = .stalled(false)
        case ("marked", 2...3):
            guard let mark = UInt64(words[1]) else { return nil }
            self = .marked(mark, hosts: Self.list(words.dropFirst(2).first))
        case ("touched", 1...2):
            let ports = Self.list(words.dropFirst().first)?.map { UInt16($0) }
            if ports?.contains(nil) == true { return nil }
            self = .touched(ports.map { Set($0.compactMap(\.self)) })
        case ("port", 2):
            guard let port = UInt16(words[1]) else { return nil }
            self = .port(Int(port))
        case ("admission", 2...3):
            self = .admission(
                historyEnd: UInt64(words[1]), verifier: words.dropFirst(2).first.flatMap { SCRAMVerifier($0) }
            )
        case ("passed", 1), ("late", 1): self = .passed(isInTime: words[0] == "passed")
        default: return nil
        }
    }

    public var text: String {
        switch self {
        case .copied: "copied"
        case .written: "written"
        case .alone(let isAlone): isAlone ? "alone" : "waiting"
        case .client(nil): "client"
        case .client(let address?): "client \(address.host) \(address.port ?? 0)"
        case .stalled(let isStalled): isStalled ? "stalled" : "flowing"
        case .marked(let mark, let hosts): "marked \(mark)\(Self.text(hosts))"
        case .touched(let ports): "touched\(Self.text(ports?.sorted().map(String.init)))"
        case .port(let port): "port \(port)"
        case .admission(let end, let verifier):
            "admission \(end.map(String.init) ?? "-")\(verifier.map { " " + $0.text } ?? "")"
        case .passed(let isInTime): isInTime ? "passed" : "late"
        }
    }

    /// Formats a list for an answer. A list that is nil or too long for one line is written as `*`, which
    /// means "all".
    private static func text(_ list: [String]?) -> String {
        guard let text = list?.joined(separator: ","), text.utf8.count <= ProxyControlMessage.listLimit else {
            return " *"
        }
        return text.isEmpty ? "" : " " + text
    }

    private static func list(_ word: String?) -> [String]? {
        word == "*" ? nil : (word ?? "").split(separator: ",").map(String.init)
    }
}
