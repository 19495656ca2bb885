import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Load balancers that others configured", .tags(.clients), .serialized, .requiresRoot,
        .requiresPostgres,
        .requiresCluster,
        .requiresTools("haproxy"))
    struct BalancerTests {
        @Test("HAProxy as set up for Patroni and for Fly, only the port changed, follows the primary")
        func failover() throws {
            try Arena.trial { cluster, trial in
                let balancers = try ForeignBalancer.Dialect.allCases.map { try ForeignBalancer($0, cluster) }
                for balancer in balancers {
                    try cluster.until("writes pass \(balancer.dialect)", within: Arena.timeout) {
                        balancer.canWrite
                    }
                }
                let lost = try cluster.primary()
                try lost.losePower()
                try cluster.until(.primary(isNot: lost.name), within: Arena.timeout)
                for balancer in balancers {
                    try cluster.until("\(balancer.dialect) leads to the new primary", within: Arena.timeout) {
                        balancer.canWrite
                    }
                }
                try lost.returnPower()
                try cluster.until(.replica(lost.name), within: Arena.timeout)
                // It notices a dead server after three checks: one that is back before that is still in turn.
                for balancer in balancers {
                    try cluster.until("\(balancer.dialect) leads to no replica", within: Arena.timeout) {
                        (1...cluster.nodes.count).allSatisfy { _ in balancer.canWrite }
                    }
                }
                try trial.writesGoOn()
            }
        }
    }
}

/// HAProxy in front of each node's own Postgres.
private struct ForeignBalancer {
    enum Dialect: CaseIterable {
        /// Patroni's own example.
        case patroni
        /// The file in Fly's image.
        case fly

        var check: String {
            switch self {
            case .patroni:
                """
                    option httpchk
                    http-check expect status 200
                    default-server inter 3s fall 3 rise 2 on-marked-down shutdown-sessions
                """
            case .fly:
                """
                    balance roundrobin
                    option httpchk GET /flycheck/role
                    http-check expect string primary
                    http-check disable-on-404
                    default-server on-marked-down shutdown-sessions
                """
            }
        }
    }

    let dialect: Dialect
    private let haproxy: HAProxy

    init(_ dialect: Dialect, _ cluster: Cluster) throws {
        self.dialect = dialect
        let servers = cluster.nodes.map { node in
            "    server \(node.name) \(node.eyeAddress):5433 maxconn 100 check port 5500"
        }
        haproxy = try HAProxy(([dialect.check] + servers).joined(separator: "\n"), before: cluster)
    }

    /// Through it, and only where a write works.
    var canWrite: Bool {
        guard let session = try? Session(haproxy.endpoint, within: .seconds(2)) else { return false }
        return (try? session.run("create temp table proof (it int)")) != nil
    }
}
