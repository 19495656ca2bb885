import Config
import Control
import Platform
import Supervision

/// The formats of a connection URL, which `--format` selects. Several formats are needed because no single
/// URL is accepted by all drivers (docs/operate/connect.md).
enum URLFormat: String, CaseIterable {
    /// A URL that lists all members as hosts, with the timeout parameters that both libpq and pgx accept.
    case libpq
    /// A URL with one host and no parameters, for drivers that use a general-purpose URL parser.
    case single
    /// A JDBC URL that lists all members as hosts, with the user and the password as parameters.
    case jdbc

    /// Returns the format that `--format` selects, which is `libpq` by default. For an unknown format, the
    /// function prints a usage error and returns nil.
    static func chosen(by invocation: Invocation) -> URLFormat? {
        guard let name = invocation[.format] else { return .libpq }
        if let format = URLFormat(rawValue: name) { return format }
        let known = allCases.map(\.rawValue).joined(separator: ", ")
        warn("--format \(name): must be one of: \(known)")
        return nil
    }

    /// A message that lists the other URL formats, and the drivers that need each of them.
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

/// Builds the URL with which an application connects to the cluster.
struct ConnectionURL {
    /// One host in a connection URL.
    struct Host {
        let address: String
        var isReachable = true
        /// Whether the host is the application's own machine. The application then needs no timeouts to
        /// detect the loss of the host.
        var isLocal = false
    }

    /// The hosts to list in the URL. The nearest host comes first, because drivers try the hosts in order.
    var hosts: [Host]
    var port: Int
    var user: String
    var password: String?
    var database: String
    var timeout: Duration
    /// Whether `port` routes connections to a connection pooler such as PgBouncer.
    var isPooled = false

    /// Returns the host that `--host` names, or an empty list if that flag was not given. For an invalid
    /// host, the function prints a usage error and returns nil.
    static func hosts(namedBy invocation: Invocation) -> [Host]? {
        guard let name = invocation[.host] else { return [] }
        if Config.PeerAddress.isHost(name), !name.contains("%") { return [Host(address: name)] }
        warn("--host \(name): must be one host name or IP address, without a port")
        return nil
    }

    /// Returns the cluster's members as hosts, nearest first. The members in `region`, or in this node's
    /// region if `region` is nil, come first, starting with this node.
    ///
    /// A proxy-only member serves only the applications on its own machine. On such a member, the result
    /// contains just that member. On other nodes, proxy-only members are left out.
    static func hosts(_ report: StatusReport, nearTo region: String?) -> [Host] {
        let own = report.members.first { $0.name == report.node }
        if let own, own.role == .proxy { return [Host(address: own.address, isLocal: true)] }
        let home = own?.region
        func distance(_ line: StatusReport.MemberStatus) -> Int {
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
            // A dead machine does not refuse connections, so without `connect_timeout` libpq would wait for
            // minutes before it tries the next host.
            //
            // `tcp_user_timeout` appears twice on purpose. libpq uses the last value, whereas pgx sends the
            // first value to the server as a setting. On the server, any value other than 0 would disconnect
            // a client that pauses while it reads a large result.
            return "postgresql://\(login)@\(list(hosts))\(path)?connect_timeout=\(timeout.wholeSeconds)"
                + (hasUserTimeout ? "&tcp_user_timeout=0&\(Self.userTimeout)" : "")
        case .single:
            // The URL has only one host for the driver to try, so a member that is currently unreachable is
            // skipped.
            let host = hosts.first(where: \.isReachable) ?? hosts.first
            return "postgresql://\(login)@\(list(host.map { [$0] } ?? []))\(path)"
        case .jdbc:
            // The URL needs no timeout, because the JDBC driver's default `connectTimeout` of 10 s already
            // makes it move on from a dead machine to the next host.
            return "jdbc:postgresql://\(list(hosts))\(path)?user=\(user)"
                + (password.map { "&password=" + $0 } ?? "")
        }
    }

    /// The URL parameter that makes libpq close a connection when sent data stays unacknowledged for 10 s.
    private static let userTimeout = "tcp_user_timeout=10000"
    /// The URL parameters that make libpq send TCP keepalive probes while it waits for a reply. They are only
    /// recommended to the user, and never put into a generated URL. pgx, lib/pq and asyncpg would send them
    /// to the server, which would refuse the login.
    private static let keepalives = "keepalives_idle=5&keepalives_interval=2"

    private var isLocal: Bool { hosts.allSatisfy(\.isLocal) }
    /// Whether the libpq URL includes `tcp_user_timeout`. The parameter is left out for a pooler, because pgx
    /// would send it at login and PgBouncer would refuse that login. It is not needed for a host on the
    /// application's own machine.
    private var hasUserTimeout: Bool { !isPooled && !isLocal }

    /// Returns advice on the extra options that each driver needs to detect a dead database host. Returns nil
    /// if the only host is the application's own machine.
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
            // The JDBC driver can take twice its `socketTimeout` to report the error, so the recommended
            // value is about half of 15 s.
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

    /// Percent-encodes every byte of `text` except ASCII letters, digits and `-._~`.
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
