import Lab

/// The time without writes in a switchover and after a boot of all machines, beside plain Postgres by hand.
struct OutageBench {
    var runs: Int

    private static let patience: Duration = .seconds(120)
    /// Clients write for so long before each run.
    private static let prelude: Duration = .seconds(3)

    func measureSwitchovers() throws {
        say("\nSwitchover: time without writes on port 5432, idle and under \(SteadyLoad.benchmarkText):")
        var table = Table(["", "Matriarch", "by hand, without a synchronous standby", "ratio"])
        let (ours, plain) = (try switchOverHerd(), try switchOverByHand())
        for (index, name) in ["idle", "under load"].enumerated() {
            table.add([name, "\(ours[index])", "\(plain[index])", ours[index].ratio(to: plain[index])])
        }
        say(table.text)
    }

    private func switchOverHerd() throws -> [Series] {
        let herd = try startHerd()
        return try idleAndLoaded(herd.entrances, servers: herd.databaseDoors) {
            try herd.primary().demand(["switchover"], within: Self.patience)
            try herd.until(herd.bearsALoss, within: Self.patience)
        }
    }

    /// A checkpoint, a fast shutdown and `pg_promote()`.
    private func switchOverByHand() throws -> [Series] {
        let pair = try PlainPostgresPair(.replicated)
        defer { withExtendedLifetime(pair) {} }
        var (old, new) = (pair.first, pair.second)
        return try idleAndLoaded([old.door, new.door], servers: [old.door, new.door]) {
            try Session(old.door, within: .seconds(5)).run("checkpoint", within: Self.patience)
            try old.stop(toFollow: new)
            try new.promote()
            try old.start()
            try new.untilFollowed(within: Self.patience)
            swap(&old, &new)
        }
    }

    private func idleAndLoaded(_ doors: [Door], servers: [Door], switchOver: () throws -> Void) throws
        -> [Series]
    {
        func series() throws -> Series {
            Series(
                try (0..<runs).map { _ in
                    let writer = Writer(through: doors, staysAtStandbys: doors == servers)
                    try writer.start()
                    defer { writer.stop() }
                    pause(Self.prelude)
                    let start = Moment.current
                    try switchOver()
                    return writer.longestGap(since: start).length
                })
        }
        let idle = try series()
        let load = try SteadyLoad.benchmark(through: doors, servers: servers)
        defer { load.stop() }
        return [idle, try series()]
    }

    func measureBoots() throws {
        say(
            "\nAll machines boot together: from the agents' start to the first write on port 5432 (lease 5s):"
        )
        let herd = try startHerd()
        let ours = Series(try (0..<runs).map { _ in try boot(herd) })
        try herd.destroy()
        let plain = try PlainPostgresPair(.replicated)
        let recovery = Series(
            try (0..<runs).map { _ in
                let writer = Writer(through: [plain.first.door])
                try writer.start()
                pause(Self.prelude)
                writer.stop()
                try plain.first.kill()
                let start = Moment.current
                try plain.first.start()
                return .current - start
            })
        say("  Matriarch: \(ours)\n  crash recovery of one plain Postgres: \(recovery)")
        say("  beyond crash recovery: \((ours.median - recovery.median).forPeople) (target 1.5 s)")
    }

    private func boot(_ herd: Herd) throws -> Duration {
        try herd.until(herd.bearsALoss, within: Self.patience)
        let writer = Writer(through: herd.entrances)
        try writer.start()
        defer { writer.stop() }
        pause(Self.prelude)
        for node in herd.nodes { try node.losePower() }
        // The clients give up what they had sent, so that no timeout of theirs is measured.
        for node in herd.nodes { try node.heal() }
        pause(Self.prelude)
        let start = Moment.current
        try herd.start()
        func first() -> Moment? { writer.acknowledged.map(\.at).filter { $0 > start }.min() }
        try herd.until("writes come back", within: Self.patience) { first() != nil }
        return (first() ?? .current) - start
    }

    private func startHerd() throws -> Herd {
        let herd = try Herd(Herd.Options())
        try herd.start()
        try herd.until(herd.bearsALoss, within: Self.patience)
        try Writer.prepare(try herd.primary().entrance)
        return herd
    }
}
