import Lab

/// What waiting for standbys costs a herd beside Postgres alone with the same rule: the same commits, in
/// turn.
struct CommitBench {
    var runs = 3
    var length: Duration = .seconds(10)

    private static let patience: Duration = .seconds(120)
    private static let clients = [1, 16]

    func measure() throws {
        say("\nCommits of one row through 5433, waiting for one of two standbys, beside Postgres alone with")
        say("the same rule; \(runs) runs of \(length.forPeople) in turn:")
        let plain = try PlainPostgresPair(.replicated, servers: 3)
        try plain.waitForEitherStandby()
        // Postgres alone has no TLS either.
        let herd = try Herd(Herd.Options(settings: ["synchronous_mode": "quorum", "tls": "off"]))
        try herd.start()
        try untilStandbysCount(herd)
        try compare([plain.first.door, try herd.primary().database], names: ("alone", "herd"), in: herd)
        try herd.destroy()
    }

    func measureTLS() throws {
        say("\nCommits of one row through 5433, waiting for one of two standbys, with tls on beside off.")
        say("The clients use TLS where it is offered; \(runs) runs of \(length.forPeople) in turn:")
        let herds = try ["off", "on"].map { value in
            let herd = try Herd(Herd.Options(settings: ["synchronous_mode": "quorum", "tls": value]))
            try herd.start()
            try untilStandbysCount(herd)
            return herd
        }
        try compare(try herds.map { try $0.primary().database }, names: ("off", "on"), in: herds[0])
        for herd in herds { try herd.destroy() }
    }

    private func untilStandbysCount(_ herd: Herd) throws {
        try herd.until(
            Condition("two standbys count") {
                $0.synchronous.standbys.count == 2 && $0.synchronous.need == 1
            },
            within: Self.patience)
    }

    /// The first door is the baseline.
    private func compare(_ doors: [Door], names: (String, String), in herd: Herd) throws {
        for door in doors {
            let session = try Session(door, within: .seconds(5))
            try session.run(
                "create table commits (id bigserial primary key, text text)", within: .seconds(10))
        }
        for number in Self.clients {
            var results: [[PgBench.Result]] = [[], []]
            for _ in 0..<runs {
                for (place, door) in doors.enumerated() {
                    results[place].append(
                        try PgBench.commit(door, clients: number, for: length, in: herd.directory))
                }
            }
            report(number, plain: results[0], herd: results[1], names: names)
        }
    }

    private func report(
        _ clients: Int, plain: [PgBench.Result], herd: [PgBench.Result], names: (String, String)
    ) {
        func median(_ results: [PgBench.Result], _ value: (PgBench.Result) -> Double) -> Double {
            results.map(value).sorted()[results.count / 2]
        }
        func text(_ results: [PgBench.Result], _ value: (PgBench.Result) -> Double) -> String {
            let each = results.map { "\(value($0).rounded(toPlaces: 2))" }.joined(separator: ", ")
            return "\(median(results, value).rounded(toPlaces: 2)) [\(each)]"
        }
        say("  \(clients) client\(clients == 1 ? "" : "s")")
        for (name, value) in PgBench.Result.values {
            let ratio = (median(herd, value) / median(plain, value)).rounded(toPlaces: 3)
            let both = "\(names.1) \(text(herd, value)), \(names.0) \(text(plain, value))"
            say("    \(name): \(both), ratio \(ratio)")
        }
    }
}
