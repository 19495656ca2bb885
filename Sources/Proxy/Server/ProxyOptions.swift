internal import Glibc

/// The command-line options of `matriarch-proxy`.
public struct ProxyOptions: Equatable, Sendable {
    /// The directory that contains the control socket, `proxy.sock`.
    public var runtimeDirectory: String
    /// The address to listen on: one numeric IP address, or `*` for all IPv4 and IPv6 addresses.
    public var listenAddress = "*"
    /// The TCP port for each purpose (writes or reads). The proxy does not listen for a purpose that has no
    /// entry. Port 0 means any free port.
    public var ports: [ProxyPurpose: UInt16] = [.writes: 5432]
    /// The directory in which the proxy creates a Unix socket that routes to the primary, under the name that
    /// libpq expects; nil for no socket.
    public var socketDirectory: String?
    /// The port of a connection pooler on the primary's machine. If it is set, clients of the write port are
    /// routed to the pooler instead of Postgres.
    public var poolerPort: UInt16?
    /// Whether the proxy sends each client's address to the pooler, using the PROXY protocol.
    public var introducesClients = false
    /// How long a client may wait for a server before the proxy refuses it.
    public var holdTime = Duration.seconds(20)
    /// The maximum number of clients that may wait for a server at a time.
    public var holdLimit = 1000
    /// The number of worker threads for each TCP port. The default leaves half of the cores to Postgres.
    public var threads = min(max(2, sysconf(Int32(_SC_NPROCESSORS_ONLN)) / 2), 8)

    public init(runtimeDirectory: String) { self.runtimeDirectory = runtimeDirectory }

    public static let usage = """
        usage: matriarch-proxy --runtime-directory DIRECTORY [--listen-address ADDRESS] [--port PORT]
                               [--read-port PORT]
                               [--socket-directory DIRECTORY] [--pooler-port PORT] [--proxy-protocol on]
                               [--hold-time SECONDS] [--hold-limit CLIENTS] [--threads COUNT]

        Relays Postgres connections to the primary that the agent announces on DIRECTORY/proxy.sock.

          --runtime-directory  directory in which the control socket is created
          --listen-address     * (all of IPv4 and IPv6, the default) or one numeric address
          --port               port that routes to the primary: 5432 by default, 0 for none
          --read-port          port that routes to a standby: none by default
          --socket-directory   directory for the Unix socket .s.PGSQL.PORT, which also routes to the primary
          --pooler-port        port of a pooler on the primary's machine; clients of --port are routed to it
          --proxy-protocol     on: tells the pooler each client's address (PROXY protocol, version 2)
          --hold-time          seconds that a client may wait for a server, 20 by default (or ms, as in 500ms)
          --hold-limit         how many clients may wait, 1000 by default
          --threads            worker threads for each port: 1 to 16; by default half of the cores, 2 to 8

        """

    public struct UsageError: Error, Equatable, CustomStringConvertible {
        public let description: String
    }

    /// Parses the command-line arguments that follow the program's name.
    ///
    /// - Returns: nil if the arguments include `--help`.
    public static func parse(_ arguments: [String]) throws(UsageError) -> ProxyOptions? {
        var options = ProxyOptions(runtimeDirectory: "")
        var rest = arguments[...]
        while let argument = rest.popFirst() {
            if argument == "--help" { return nil }
            let parts = argument.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(
                String.init)
            guard let value = parts.count > 1 ? parts[1] : rest.popFirst() else {
                throw UsageError(description: "\(argument): a value is missing")
            }
            try options.set(parts[0], value)
        }
        if options.runtimeDirectory.isEmpty {
            throw UsageError(description: "--runtime-directory is missing")
        }
        return options
    }

    private mutating func set(_ flag: String, _ value: String) throws(UsageError) {
        switch flag {
        case "--runtime-directory": runtimeDirectory = value
        case "--listen-address": listenAddress = value
        case "--port": try setPort(of: .writes, flag, value)
        case "--read-port": try setPort(of: .reads, flag, value)
        case "--socket-directory": socketDirectory = value
        case "--pooler-port": poolerPort = UInt16(try Self.number(flag, value, 1...65_535))
        case "--proxy-protocol":
            guard value == "on" || value == "off" else {
                throw UsageError(description: "\(flag) \(value): must be on or off")
            }
            introducesClients = value == "on"
        case "--hold-time" where value.hasSuffix("ms"):
            holdTime = .milliseconds(try Self.number(flag, String(value.dropLast(2)), 0...3_600_000))
        case "--hold-time": holdTime = .seconds(try Self.number(flag, value, 0...3600))
        case "--hold-limit": holdLimit = try Self.number(flag, value, 0...100_000)
        case "--threads": threads = try Self.number(flag, value, 1...16)
        default: throw UsageError(description: "\(flag): unknown option")
        }
    }

    private mutating func setPort(
        of purpose: ProxyPurpose, _ flag: String, _ value: String
    ) throws(UsageError) {
        let port = UInt16(try Self.number(flag, value, 0...65_535))
        ports[purpose] = port == 0 ? nil : port
    }

    private static func number(
        _ flag: String, _ value: String, _ allowed: ClosedRange<Int>
    ) throws(UsageError) -> Int {
        guard let number = Int(value), allowed.contains(number) else {
            let range = "\(allowed.lowerBound) to \(allowed.upperBound)"
            throw UsageError(description: "\(flag) \(value): must be a whole number from \(range)")
        }
        return number
    }
}
