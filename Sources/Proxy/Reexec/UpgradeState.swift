internal import Glibc
internal import Platform

/// The state that the proxy hands to its new binary when it re-executes itself: its open file descriptors,
/// and what each of them is for. The serialized form has one line of text for each item, followed by a binary
/// part with the buffered bytes.
struct UpgradeState {
    /// The version of the serialized format. It must be increased when an older binary could not read what
    /// this one writes.
    static let format = 1
    private static let title = "matriarch-proxy \(format)"

    /// The listening control socket, the agent's connection to that socket, and the routing instructions that
    /// the agent has sent.
    struct Control: Equatable {
        var listener: Int32 = -1
        var agent: Int32?
        var book = DirectiveTracker()
        var hopSettings: ProxyForwardingSettings?
    }

    var lock: Int32 = -1
    var control = Control()
    var listenerGroups: [(entrance: ClientListener, listeners: [Int32])] = []
    var readDirective = DirectiveTracker().directive
    var sessions: [(entrance: ClientListener, record: SessionRecord)] = []

    var descriptors: [Int32] {
        [lock, control.listener] + [control.agent].compactMap(\.self) + listenerGroups.flatMap(\.listeners)
            + sessions.flatMap { [$0.record.client, $0.record.server?.fd].compactMap(\.self) }
    }

    func listeners(at entrance: ClientListener) -> [Int32]? {
        listenerGroups.first { $0.entrance == entrance }.flatMap { $0.listeners.isEmpty ? nil : $0.listeners }
    }

    // MARK: As bytes

    /// The binary part of the serialized state. The text lines refer to its contents by byte ranges.
    struct Payload {
        var bytes: [UInt8] = []

        mutating func load(_ more: some Collection<UInt8>) -> String {
            bytes += more
            return "\(bytes.count - more.count)-\(bytes.count)"
        }

        func unload(_ range: String?) -> [UInt8]? {
            guard let range else { return [] }
            let ends = range.split(separator: "-").compactMap { Int($0) }
            guard ends.count == 2, ends[0] <= ends[1], ends[1] <= bytes.count else { return nil }
            return Array(bytes[ends[0]..<ends[1]])
        }
    }

    var bytes: [UInt8] {
        var payload = Payload()
        let agent = control.agent.map { " agent=\($0)" } ?? ""
        let book = control.book
        let clusterID = book.clusterID.map { " cluster_id=\($0)" } ?? ""
        var lines = [
            Self.title, "lock \(lock)",
            "control listener=\(control.listener)\(agent) session=\(book.session) epoch=\(book.highestEpoch)"
                + "\(clusterID) cluster=\(book.cluster)",
            ProxyControlMessage.directive(book.directive).text,
            ProxyControlMessage.readDirective(readDirective).text,
        ]
        if let settings = control.hopSettings { lines.append(ProxyControlMessage.hop(settings).text) }
        lines += listenerGroups.map {
            "door \($0.entrance) \($0.listeners.map(String.init).joined(separator: " "))"
        }
        lines += sessions.map { "session \($0.entrance) \($0.record.text(&payload))" }
        return Array((lines.joined(separator: "\n") + "\n\n").utf8) + payload.bytes
    }

    struct UpgradeStateParseError: Error, CustomStringConvertible {
        let line: Int
        var description: String {
            "line \(line) of the state that the previous proxy process handed over can't be parsed"
        }
    }

    init() {}

    init(_ bytes: [UInt8]) throws(UpgradeStateParseError) {
        let newline = UInt8(ascii: "\n")
        guard
            let end = zip(bytes, bytes.dropFirst()).enumerated().first(where: { $0.1 == (newline, newline) })
        else { throw UpgradeStateParseError(line: 1) }
        let payload = Payload(bytes: Array(bytes[(end.offset + 2)...]))
        let lines = bytes[..<end.offset].split(separator: newline).map { String(decoding: $0, as: UTF8.self) }
        guard lines.first == Self.title else { throw UpgradeStateParseError(line: 1) }
        for (index, line) in lines.enumerated().dropFirst() where !handle(line, payload) {
            throw UpgradeStateParseError(line: index + 1)
        }
    }

    private mutating func handle(_ line: String, _ payload: Payload) -> Bool {
        let parts = line.split(separator: " ", maxSplits: 1).map(String.init)
        guard parts.count == 2 else { return false }
        let words = parts[1].split(separator: " ", maxSplits: 1).map(String.init)
        switch parts[0] {
        case "lock": lock = Int32(parts[1]) ?? -1
        case "control": handleControl(KeyValueFields(parts[1]))
        case "door":
            guard let entrance = ClientListener(words[0]) else { return false }
            let listeners = words.count > 1 ? words[1].split(separator: " ") : []
            listenerGroups.append((entrance, listeners.compactMap { Int32($0) }))
        case "session":
            guard words.count == 2, let entrance = ClientListener(words[0]),
                let record = SessionRecord(words[1], payload)
            else { return false }
            sessions.append((entrance, record))
        default:
            switch ProxyControlMessage(line) {
            case .directive(let directive): _ = control.book.handle(directive)
            case .readDirective(let directive): readDirective = directive
            case .hop(let settings): control.hopSettings = settings
            default: return false
            }
        }
        return true
    }

    private mutating func handleControl(_ fields: KeyValueFields) {
        control.listener = fields.number("listener") ?? -1
        control.agent = fields.number("agent")
        _ = control.book.welcome(session: fields.number("session") ?? 0, cluster: fields["cluster"] ?? "")
        control.book.note(epoch: fields.number("epoch") ?? 0, clusterID: fields["cluster_id"])
    }

    // MARK: Handing the state to the new binary

    /// The environment variable that holds the descriptor of the in-memory file with the serialized state.
    /// The file disappears when it is closed.
    private static let variable = "MATRIARCH_PROXY_LEGACY"

    /// Replaces this process with `program`, which inherits all the descriptors and this state.
    ///
    /// - Returns: The error, because the function returns only if it fails. The caller can then resume its
    ///   sessions from this state.
    mutating func hand(to program: String) -> SystemError {
        let file: Int32
        do throws(SystemError) {
            try leaveTLSToRelay()
            file = try Files.inMemory(bytes)
        } catch {
            return error
        }
        defer { close(file) }
        setenv(Self.variable, "\(file)", 1)
        for fd in descriptors { _ = fcntl(fd, F_SETFD, 0) }
        let error = ChildProcess.replaceProcessImage(program, [program] + CommandLine.arguments.dropFirst())
        unsetenv(Self.variable)
        closeOnExec()
        return error
    }

    /// Reads the state that the previous binary left for this process. Returns nil if the process was not
    /// started by a re-exec.
    ///
    /// - Throws: An error if the state cannot be read. The process must then exit, so that the inherited
    ///   connections close and no client is left hanging.
    static func claim() throws -> UpgradeState? {
        guard let file = getenv(variable).flatMap({ Int32(String(cString: $0)) }) else { return nil }
        unsetenv(variable)
        defer { close(file) }
        let bytes = try Files.readAll("/proc/self/fd/\(file)", limit: 1 << 30)
        let upgradeState = try UpgradeState(bytes)
        upgradeState.closeOnExec()
        return upgradeState
    }

    private func closeOnExec() { for fd in descriptors { _ = fcntl(fd, F_SETFD, FD_CLOEXEC) } }
}

/// A listening endpoint on which the proxy accepts clients: one of its TCP ports, or its Unix socket.
enum ClientListener: Hashable, CustomStringConvertible {
    case port(ProxyPurpose)
    /// The Unix socket, which always leads to the primary and bypasses the connection pooler if there is one.
    case socket

    var purpose: ProxyPurpose { if case .port(let purpose) = self { purpose } else { .writes } }
    var description: String { if case .port(let purpose) = self { purpose.rawValue } else { "socket" } }

    init?(_ text: String) {
        if text == "socket" {
            self = .socket
        } else if let purpose = ProxyPurpose(rawValue: text) {
            self = .port(purpose)
        } else {
            return nil
        }
    }
}
