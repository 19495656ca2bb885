internal import CLinux

/// Resolves host names without blocking the event loop. Lookups run on a separate thread, because the
/// system's resolver blocks for many seconds if a DNS server does not answer. If a lookup fails, the
/// addresses from the last successful lookup are used.
///
/// All instance methods MUST be called on the event loop's thread.
public final class Resolver {
    /// The maximum number of lookups that may be queued for the resolver thread.
    public static let pendingLimit = 64

    /// The result of resolving a host name.
    public struct LookupResult: Sendable {
        /// The host's addresses. The array is empty if the name has never been resolved successfully.
        public let addresses: [SocketAddress]
        /// The reason why the lookup failed, or nil if it succeeded. After a failure, `addresses` holds the
        /// result of the last successful lookup, if any.
        public let failure: String?
    }

    private let worker: WorkerThread
    public private(set) var lastGood: [String: [SocketAddress]] = [:]
    private var memory: AddressCache?
    private var waiting: [String: [(port: UInt16, completion: (LookupResult) -> Void)]] = [:]

    /// Starts the resolver thread.
    ///
    /// - Parameter memory: The path of a file that preserves the last successful results across restarts, or
    ///   nil to keep them only in memory.
    public init(loop: EventLoop, memory: String? = nil) throws(SystemError) {
        worker = try WorkerThread(name: "resolver", loop: loop, capacity: Self.pendingLimit)
        self.memory = memory.map(AddressCache.init)
        lastGood = self.memory?.known ?? [:]
    }

    /// Resolves `host`, and calls `completion` on the event loop. For a numeric address, `completion` is
    /// called before this method returns.
    public func resolve(_ host: String, port: UInt16, _ completion: @escaping (LookupResult) -> Void) {
        if let address = SocketAddress(host: host, port: port) {
            return completion(LookupResult(addresses: [address], failure: nil))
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

    /// Returns the cached addresses of `host` from its last successful lookup, which may have been before a
    /// restart. Callers use these addresses while they wait for a new lookup, which can take half a minute.
    public func known(_ host: String, port: UInt16) -> [SocketAddress] {
        lastGood[host]?.map { $0.withPort(port) } ?? []
    }

    public func stop() {
        // Do not wait for the thread, because a lookup in progress may block for half a minute. The thread
        // exits when that lookup returns.
        worker.stop(join: false)
    }

    /// Resolves `host` on the calling thread, without using the cache. This function blocks, so it must not
    /// be called on the event loop's thread.
    public static func addresses(of host: String, port: UInt16) -> LookupResult {
        if let address = SocketAddress(host: host, port: port) {
            return LookupResult(addresses: [address], failure: nil)
        }
        let found = lookUp(host)
        return LookupResult(addresses: found.addresses.map { $0.withPort(port) }, failure: found.failure)
    }

    private func finish(_ host: String, _ result: LookupResult) {
        if result.failure == nil {
            lastGood[host] = result.addresses
            remember(host, result.addresses)
        }
        let known = lastGood[host] ?? []
        for (port, completion) in waiting.removeValue(forKey: host) ?? [] {
            completion(LookupResult(addresses: known.map { $0.withPort(port) }, failure: result.failure))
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

    /// Returns the addresses of `host` whose reverse DNS lookup gives `host` again. This function blocks.
    ///
    /// - Returns: The confirmed addresses, or nil if a name server did not answer.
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

    /// The value of EAI_NODATA, which glibc defines only with _GNU_SOURCE.
    private static let noData: Int32 = -5

    private static func lookUp(_ host: String) -> LookupResult {
        let (addresses, code) = forward(host)
        let problem = code == 0 ? "no address" : String(cString: gai_strerror(code))
        return LookupResult(addresses: addresses, failure: addresses.isEmpty ? "\(host): \(problem)" : nil)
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
    /// Returns this address with a different port. A Unix socket address is returned unchanged.
    public func withPort(_ port: UInt16) -> SocketAddress {
        switch self {
        case .ipv4(let bytes, _): .ipv4(bytes, port: port)
        case .ipv6(let bytes, _, let scope): .ipv6(bytes, port: port, scope: scope)
        case .unix: self
        }
    }
}
