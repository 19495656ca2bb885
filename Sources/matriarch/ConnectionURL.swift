import Config
import Control
import Platform
import Supervision

/// The values of `--format`. No one URL is accepted by all drivers (docs/operate/connect.md).
enum URLFormat: String, CaseIterable {
    /// All members, and the timeouts that both libpq and pgx accept.
    case libpq
    /// One host and no parameters, for drivers that use a general URL parser.
    case single
    /// All members, with user and password as parameters.
    case jdbc

    /// The format that a command line asks for. Prints the usage error and returns nil for an unknown one.
    static func chosen(by invocation: Invocation) -> URLFormat? {
        guard let name = invocation[.format] else { return .libpq }
        if let format = URLFormat(rawValue: name) { return format }
        let known = allCases.map(\.rawValue).joined(separator: ", ")
        warn("--format \(name): must be one of: \(known)")
        return nil
    }

    /// Tells that there are other formats, and which drivers need them.
    var hint: String {
        let others = Self.allCases.filter { $0 != self }.map { "  --format \($0.rawValue): \($0.drivers)" }
        let first =
            "this URL is in the \(rawValue) format. For other drivers, give `matriarch url` or `matriarch "
            + "attach` one of these options:"
        return ([first] + others).joined(separator: "\n")
    }

    private var drivers: String {
        switch self {
        case .libpq: "psql, psycopg, pgx, Ruby's pg"
        case .single:
            "a single host, for node-postgres, SQLAlchemy, Django, asyncpg, lib/pq, Ruby's "
                + "URI.parse"
        case .jdbc: "Java"
        }
    }
}

/// What an application connects with.
struct ConnectionURL {
    struct Host {
        let address: String
        var isReachable = true
        /// The host is the application's own machine, so the application cannot outlive it.
        var isLocal = false
    }

    /// Nearest first, because drivers try them in order.
    var hosts: [Host]
    var port: Int
    var user: String
    var password: String?
    var database: String
    var timeout: Duration
    /// The port routes to a connection pooler.
    var isPooled = false

    /// The host of `--host`, or none. Prints the usage error and returns nil for a bad one.
    static func hosts(namedBy invocation: Invocation) -> [Host]? {
        guard let name = invocation[.host] else { return [] }
        if Config.PeerAddress.isHost(name), !name.contains("%") { return [Host(address: name)] }
        warn("--host \(name): must be one host name or IP address, without a port")
        return nil
    }

    /// The members of `region`, or else of this node's, come first, and among them this node. A proxy member
    /// serves its own machine only, and needs no other.
    static func hosts(_ report: StatusReport, nearTo region: String?) -> [Host] {
        let own = report.members.first { $0.name == report.node }
        if let own, own.role == .proxy { return [Host(address: own.address, isLocal: true)] }
        let home = own?.region
        func distance(_ line: StatusReport.Line) -> Int {
            guard line.region == region ?? home else { return 2 }
            return line.name == report.node ? 0 : 1
        }
        return (0...2).flatMap { step in report.members.filter { distance($0) == step && $0.role != .proxy } }
            .map { Host(address: $0.address, isReachable: $0.reachable || $0.name == report.node) }
    }

    func text(_ format: URLFormat) -> String {
        let (user, password) = (Self.encoded(user), password.map(Self.encoded))
        let login = user + (password.map { ":" + $0 } ?? "")
        let path = "/" + Self.encoded(database)
        switch format {
        case .libpq:
            // A lost machine does not refuse connections, so without a timeout libpq tries the next host
            // minutes later. Of a repeated parameter libpq uses the last value, and pgx sends the first to
            // the server. There any value but 0 would disconnect a client that pauses in a large result.
            return "postgresql://\(login)@\(list(hosts))\(path)?connect_timeout=\(timeout.wholeSeconds)"
                + (hasUserTimeout ? "&tcp_user_timeout=0&\(Self.userTimeout)" : "")
        case .single:
            // The driver has no second host to try, so a member that is down now is passed over.
            let host = hosts.first(where: \.isReachable) ?? hosts.first
            return "postgresql://\(login)@\(list(host.map { [$0] } ?? []))\(path)"
        case .jdbc:
            // The driver's own connectTimeout, 10 s, takes it past a lost machine.
            return "jdbc:postgresql://\(list(hosts))\(path)?user=\(user)"
                + (password.map { "&password=" + $0 } ?? "")
        }
    }

    /// Makes libpq give up a connection when data that it has sent stays unacknowledged for 10 s.
    private static let userTimeout = "tcp_user_timeout=10000"
    /// Makes libpq probe the host while it waits for a reply. No URL contains these parameters, because pgx,
    /// lib/pq and asyncpg would send them to the server, which would refuse the login.
    private static let keepalives = "keepalives_idle=5&keepalives_interval=2"

    private var isLocal: Bool { hosts.allSatisfy(\.isLocal) }
    /// PgBouncer refuses a login with `tcp_user_timeout`, which pgx would send to it.
    private var hasUserTimeout: Bool { !isPooled && !isLocal }

    /// Says what each driver needs, beyond the URL, to notice a lost host. It is nil if no host can be lost.
    func advice(_ format: URLFormat) -> String? {
        guard !isLocal else { return nil }
        let all = "\(Self.userTimeout)&\(Self.keepalives)"
        let dialer = "use a dialer that sets KeepAlive to 5 s and TCP_USER_TIMEOUT to 10 s"
        let limit = "(this also limits each statement to 15 s)"
        let lines =
            switch format {
            case .libpq:
                [
                    "psql, psycopg, Ruby's pg: append &\(hasUserTimeout ? Self.keepalives : all)",
                    "pgx: \(dialer)",
                ]
            case .single:
                [
                    "SQLAlchemy, Django, Ruby: append ?\(all)",
                    "node-postgres: append ?query_timeout=15000 \(limit)",
                    "asyncpg: pass command_timeout=15 to connect() \(limit)", "lib/pq: \(dialer)",
                ]
            // The driver can take twice its timeout to report the error.
            case .jdbc:
                [
                    "Java: append &socketTimeout=8 (the error can take twice that long; this also limits "
                        + "each statement to 8 s)"
                ]
            }
        let first =
            "if a database host loses power, a running query can hang. To get an error within "
            + "about 15 s:"
        let caution =
            "\ntcp_user_timeout also closes a connection if the server reads no data from it for 10 s. "
            + "For a restore or a large COPY, remove that setting from the URL or the dialer."
        return ([first] + lines).joined(separator: "\n  ") + (format == .jdbc ? "" : caution)
    }

    private func list(_ hosts: [Host]) -> String {
        hosts.map { $0.address.contains(":") ? "[\($0.address)]:\(port)" : "\($0.address):\(port)" }
            .joined(separator: ",")
    }

    /// Percent-encodes all bytes but letters, digits and `-._~`.
    private static func encoded(_ text: String) -> String {
        text.utf8.map { byte in
            let character = Character(Unicode.Scalar(byte))
            if byte < 128, character.isLetter || character.isNumber || "-._~".contains(character) {
                return String(character)
            }
            return "%" + [byte].hexadecimal.uppercased()
        }.joined()
    }
}
