import Lab

/// What waiting for standbys costs a cluster beside Postgres alone with the same rule: the same commits, in
/// turn.
struct CommitBench {
    var runs = 3
    var length: Duration = .seconds(10)

    private static let timeout: Duration = .seconds(120)
    private static let clients = [1, 16]

    func measure() throws {
        printLine(
            "\nCommits of one row through 5433, waiting for one of two standbys, beside Postgres alone with")
        printLine("the same rule; \(runs) runs of \(length.forPeople) in turn:")
        let plain = try PlainPostgresPair(.replicated, servers: 3)
        try plain.waitForEitherStandby()
        // Postgres alone has no TLS either.
        let cluster = try Cluster(Cluster.Options(settings: ["synchronous_mode": "quorum", "tls": "off"]))
        try cluster.start()
        try untilStandbysCount(cluster)
        try compare(
            [plain.first.endpoint, try cluster.primary().database], names: ("alone", "cluster"), in: cluster)
        try cluster.destroy()
    }

    func measureTLS() throws {
        printLine(
            "\nCommits of one row through 5433, waiting for one of two standbys, with tls on beside off.")
        printLine("The clients use TLS where it is offered; \(runs) runs of \(length.forPeople) in turn:")
        let clusters = try ["off", "on"].map { value in
            let cluster = try Cluster(
                Cluster.Options(settings: ["synchronous_mode": "quorum", "tls": value]))
            try cluster.start()
            try untilStandbysCount(cluster)
            return cluster
        }
        try compare(try clusters.map { try $0.primary().database }, names: ("off", "on"), in: clusters[0])
        for cluster in clusters { try cluster.destroy() }
    }

    private func untilStandbysCount(_ cluster: Cluster) throws {
        try cluster.until(
            Condition("two standbys count") {
                $0.synchronous.standbys.count == 2 && $0.synchronous.need == 1
            },
            within: Self.timeout)
    }

    /// The first endpoint is the baseline.
    private func compare(_ endpoints: [Endpoint], names: (String, String), in cluster: Cluster) throws {
        for endpoint in endpoints {
            let session = try Session(endpoint, within: .seconds(5))
            try session.run(
                "create table commits (id bigserial primary key, text text)", within: .seconds(10))
        }
        for number in Self.clients {
            var results: [[PgBench.Result]] = [[], []]
            for _ in 0..<runs {
                for (place, endpoint) in endpoints.enumerated() {
                    results[place].append(
                        try PgBench.commit(endpoint, clients: number, for: length, in: cluster.directory))
                }
            }
            report(number, plain: results[0], cluster: results[1], names: names)
        }
    }

    private func report(
        _ clients: Int, plain: [PgBench.Result], cluster: [PgBench.Result], names: (String, String)
    ) {
        func median(_ results: [PgBench.Result], _ value: (PgBench.Result) -> Double) -> Double {
            results.map(value).sorted()[results.count / 2]
        }
        func text(_ results: [PgBench.Result], _ value: (PgBench.Result) -> Double) -> String {
            let each = results.map { "\(value($0).rounded(toPlaces: 2))" }.joined(separator: ", ")
            return "\(median(results, value).rounded(toPlaces: 2)) [\(each)]"
        }
        printLine("  \(clients) client\(clients == 1 ? "" : "s")")
        for (name, value) in PgBench.Result.values {
            let ratio = (median(cluster, value) / median(plain, value)).rounded(toPlaces: 3)
            let both = "\(names.1) \(text(cluster, value)), \(names.0) \(text(plain, value))"
            printLine("    \(name): \(both), ratio \(ratio)")
        }
    }
}
