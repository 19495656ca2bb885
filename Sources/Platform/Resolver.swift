internal import CLinux

/// Names to addresses, without ever waiting: the system's resolver blocks for many seconds when a server is
/// silent, so it has a thread of its own, and the last good answer stands in when it fails.
///
/// All methods MUST be called on the loop's thread.
public final class Resolver {
    /// Names that may wait to be looked up.
    public static let pendingLimit = 64

    public struct Answer: Sendable {
        /// Empty when the name has never been resolved here.
        public let addresses: [SocketAddress]
        /// Why the fresh look-up failed; the addresses are then those of the last good one.
        public let failure: String?
    }

    private let worker: WorkerThread
    public private(set) var lastGood: [String: [SocketAddress]] = [:]
    private var memory: AddressMemory?
    private var waiting: [String: [(port: UInt16, completion: (Answer) -> Void)]] = [:]

    /// - Parameter memory: a file that keeps the last good answers for the next start.
    public init(loop: EventLoop, memory: String? = nil) throws(SystemError) {
        worker = try WorkerThread(name: "resolver", loop: loop, capacity: Self.pendingLimit)
        self.memory = memory.map(AddressMemory.init)
        lastGood = self.memory?.known ?? [:]
    }

    /// Looks up `host` and calls `completion` on the loop: at once for a numeric address, later for a name.
    public func resolve(_ host: String, port: UInt16, _ completion: @escaping (Answer) -> Void) {
        if let address = SocketAddress(host: host, port: port) {
            return completion(Answer(addresses: [address], failure: nil))
        }
        let running = waiting[host] != nil
        waiting[host, default: []].append((port, completion))
        if running { return }
        do {
            try worker.submit {
                Self.lookUp(host)
            } then: { [self] result in
                finish(host, result)
            }
        } catch {
            finish(host, .init(addresses: [], failure: "\(error)"))
        }
    }

    /// The last good addresses of a name, also from before this start. A look-up may take half a minute.
    public func known(_ host: String, port: UInt16) -> [SocketAddress] {
        lastGood[host]?.map { $0.withPort(port) } ?? []
    }

    public func stop() {
        // A look-up may hang for half a minute; the thread ends after it without being waited for.
        worker.stop(join: false)
    }

    /// The same for a thread that may wait.
    public static func addresses(of host: String, port: UInt16) -> Answer {
        if let address = SocketAddress(host: host, port: port) {
            return Answer(addresses: [address], failure: nil)
        }
        let found = lookUp(host)
        return Answer(addresses: found.addresses.map { $0.withPort(port) }, failure: found.failure)
    }

    private func finish(_ host: String, _ result: Answer) {
        if result.failure == nil {
            lastGood[host] = result.addresses
            remember(host, result.addresses)
        }
        let known = lastGood[host] ?? []
        for (port, completion) in waiting.removeValue(forKey: host) ?? [] {
            completion(Answer(addresses: known.map { $0.withPort(port) }, failure: result.failure))
        }
    }

    private func remember(_ host: String, _ addresses: [SocketAddress]) {
        guard let content = memory?.learn(host, addresses), let path = memory?.path else { return }
        let warn: (String) -> Void = {
            Log.warning("cannot save the resolved peer addresses for the next start", [("reason", $0)])
        }
        do {
            try worker.submit {
                do throws(SystemError) { try Files.replaceDurably(path, content) } catch { return "\(error)" }
                return ""
            } then: { reason in
                if !reason.isEmpty { warn(reason) }
            }
        } catch {
            warn("\(error)")
        }
    }

    /// The addresses of `host` whose reverse look-up gives that name again. This call waits.
    ///
    /// - Returns: nil when a name server has not answered.
    public static func confirmedAddresses(of host: String) -> [SocketAddress]? {
        let (found, code) = forward(host)
        guard code == 0 || code == EAI_NONAME || code == noData else { return nil }
        var confirmed: [SocketAddress] = []
        for address in found {
            var name = [CChar](repeating: 0, count: Int(NI_MAXHOST))
            let code = address.withSockaddr {
                getnameinfo($0, $1, &name, socklen_t(NI_MAXHOST), nil, 0, NI_NAMEREQD)
            }
            guard code == 0 || code == EAI_NONAME else { return nil }
            if code == 0, strcasecmp(name, host) == 0 { confirmed.append(address) }
        }
        return confirmed
    }

    /// EAI_NODATA, which glibc hides behind _GNU_SOURCE.
    private static let noData: Int32 = -5

    private static func lookUp(_ host: String) -> Answer {
        let (addresses, code) = forward(host)
        let problem = code == 0 ? "no address" : String(cString: gai_strerror(code))
        return Answer(addresses: addresses, failure: addresses.isEmpty ? "\(host): \(problem)" : nil)
    }

    private static func forward(_ host: String) -> (addresses: [SocketAddress], code: Int32) {
        var hints = addrinfo()
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var list: UnsafeMutablePointer<addrinfo>?
        let code = getaddrinfo(host, nil, &hints, &list)
        if code != 0 { return ([], code) }
        defer { freeaddrinfo(list) }
        var addresses: [SocketAddress] = []
        var entry = list
        while let current = entry?.pointee {
            entry = current.ai_next
            if let address = SocketAddress(at: current.ai_addr), !addresses.contains(address) {
                addresses.append(address)
            }
        }
        return (addresses, 0)
    }
}

extension SocketAddress {
    /// The same address with another port; a unix address as it is.
    public func withPort(_ port: UInt16) -> SocketAddress {
        switch self {
        case .ipv4(let bytes, _): .ipv4(bytes, port: port)
        case .ipv6(let bytes, _, let scope): .ipv6(bytes, port: port, scope: scope)
        case .unix: self
        }
    }
}
