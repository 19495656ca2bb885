public import Platform

/// What the proxy asks its local agent, which passes the question on to the primary's agent.
///
/// The text of questions and answers is part of the line on the control socket, and of what agents say to
/// each other.
public struct ProxyQuestion: Hashable, Sendable {
    public enum Subject: Hashable, Sendable {
        /// Where does the client of this server process come from?
        case client(process: Int32)
        /// Is a commit done that nobody else has? Then a cancel does no harm.
        case alone
        /// This is answered as soon as all that is committed by now is on as many standbys as a commit waits
        /// for.
        case copies
        /// Does a commit wait for standbys that do not answer?
        case stalled
        /// Note the state of all sessions: a cancel inside TLS may follow.
        case mark
        /// The signal is sent. Which sessions may it have touched in a commit that is not replicated?
        case touched(since: UInt64)
        /// From agent to agent, under any epoch: on which port does your proxy listen?
        case port
        /// For the local agent, under any epoch: write the file of TLS keys again.
        case keys
        /// May a session of this role, in hexadecimal, go on here after the primary of an earlier epoch?
        case admission(role: String, since: UInt64)
        /// This is answered when so many groups of listeners have arrived, or are not waited for any more.
        case barrier(groups: Int, arrived: UInt64?)
    }

    /// The epoch of the primary that is meant. No other primary may answer.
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

public enum ProxyAnswer: Hashable, Sendable {
    /// The client's end of the connection as the server sees it; nil when there is no such client.
    case client(SocketAddress?)
    case alone(Bool)
    case copied
    case stalled(Bool)
    /// With the hosts that the primary's clients come from; nil for any.
    case marked(UInt64, hosts: [String]?)
    /// The clients' ports as the server sees them; nil for all.
    case touched(Set<UInt16>?)
    case port(Int)
    /// The file of TLS keys is up to date.
    case written
    /// Where the history leaves the earlier primary's WAL, and the keys of the role's SCRAM verifier.
    case admission(historyEnd: UInt64?, verifier: Verifier?)
    /// The asker's listeners are in time if they arrived before any other session was let in.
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
                historyEnd: UInt64(words[1]), verifier: words.dropFirst(2).first.flatMap { Verifier($0) })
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

    /// A list that is too long for a line is written as `*`, which stands for all.
    private static func text(_ list: [String]?) -> String {
        guard let text = list?.joined(separator: ","), text.utf8.count <= Message.listLimit else {
            return " *"
        }
        return text.isEmpty ? "" : " " + text
    }

    private static func list(_ word: String?) -> [String]? {
        word == "*" ? nil : (word ?? "").split(separator: ",").map(String.init)
    }
}
