import Glibc
import Lab

/// Reads the command line and runs one of the laboratory's programs; never returns.
func run() -> Never {
    let words = Array(CommandLine.arguments.dropFirst())
    do {
        switch (words.first, Array(words.dropFirst())) {
        case ("demo", []): try Demo(keep: false).run()
        case ("demo", ["--keep"]): try Demo(keep: true).run()
        case ("demo", ["--regions"]): try Demo(keep: false).runRegions()
        case ("bench", let options): try Bench(options).run()
        case ("compare", let options): try Compare(options).run()
        case ("stop", []): stop()
        case ("hold", []): try hold()
        default: usage()
        }
        exit(EXIT_SUCCESS)
    } catch {
        printLine("matriarch-lab: \(error)", to: STDERR_FILENO)
        exit(EXIT_FAILURE)
    }
}

private let usageExit: Int32 = 64

private func usage() -> Never {
    printLine(
        """
        usage: matriarch-lab demo [--keep]   three nodes on this machine, shown from birth to failover
               matriarch-lab demo --regions  nine nodes in five regions: one is lost, the leadership moves
               matriarch-lab stop            ends the clusters that `demo --keep` left running
               matriarch-lab bench           measures failovers, beside Postgres without Matriarch
               matriarch-lab compare         the same faults for Matriarch and its peers (make compare)
        """, to: STDERR_FILENO)
    exit(usageExit)
}

private func stop() {
    let stopped = Registry.stopLeft()
    printLine(
        stopped.isEmpty
            ? "no cluster of yours was left running" : "stopped: \(stopped.joined(separator: ", "))")
}

/// Two plain servers until somebody ends us: what the test of clearing up interrupts.
private func hold() throws {
    let pair = try PlainPostgresPair(.strangers)
    printLine("holding \(pair.directory) \(pair.tag)")
    while true { pause() }
}
