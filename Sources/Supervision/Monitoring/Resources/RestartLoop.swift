import Consensus

/// The recent crashes of this member's programs.
struct CrashHistory: Sendable {
    /// The number of crashes of one program that make a restart loop.
    static let loopLength = 3
    /// A loop is *rapid* if `loopLength` crashes have happened within this time.
    private static let rapidWindow = Duration.seconds(60)
    /// A loop is over when the program has not crashed for this long.
    private static let calmTime = Duration.seconds(45)

    /// The crashes, oldest first for each program.
    private var crashes: [Crash] = []
    /// Whether Postgres has accepted sessions since it last exited. A start that fails is not counted here,
    /// because the alarm `postgres-fails` reports it.
    private var hasPostgresServed = false

    mutating func record(_ crash: Crash) {
        crashes.removeAll { crash.at - $0.at >= Crash.window }
        if crashes.count(where: { $0.program == crash.program }) >= Crash.limit,
            let oldest = crashes.firstIndex(where: { $0.program == crash.program })
        {
            crashes.remove(at: oldest)
        }
        crashes.append(crash)
    }

    mutating func polled(_ report: PostgresReport) {
        if report.state == .primary || report.state == .standby { hasPostgresServed = true }
    }

    mutating func postgresExited(_ report: GuardReport, at now: Instant) {
        if hasPostgresServed, report.hasCrashed || report.wasKilled {
            record(Crash(of: .postgres, at: now, cause: report.lastExit.map { "it last ended with " + $0 }))
        }
        hasPostgresServed = false
    }

    /// Returns the crashes of `program`, oldest first, if they form a loop that is not over yet. Otherwise
    /// returns nil.
    func loop(of program: Crash.Program, at now: Instant) -> [Crash]? {
        guard crashes.count >= Self.loopLength, let last = crashes.last(where: { $0.program == program }),
            now - last.at < Self.calmTime
        else { return nil }
        let loop = crashes.filter { $0.program == program }
        return loop.count >= Self.loopLength ? loop : nil
    }

    func rapidLoop(of program: Crash.Program, at now: Instant) -> [Crash]? {
        loop(of: program, at: now).flatMap { loop in
            let (last, earlier) = (loop[loop.count - 1], loop[loop.count - Self.loopLength])
            return last.at - earlier.at < Self.rapidWindow ? loop : nil
        }
    }
}

extension Rule {
    static let awaitStableAgent = Rule(
        name: "await-stable-agent",
        why:
            "An agent that keeps crashing starts no clone or rewind, because each crash would interrupt it.",
        applies: { $0.postponesCopy },
        action: { _ in .wait("the agent keeps crashing, so it delays the clone or rewind of its data") })
}

/// Reports the programs of this member that keep crashing (docs/internals/resources.md: Restart loops).
extension Node {
    /// How long an agent in a restart loop must have run before it begins a clone or a rewind.
    private static let provingTime = Duration.seconds(15)

    /// Whether a clone or rewind is due but must wait. An interrupted rewind ruins the local data, and each
    /// attempt to clone costs the primary a checkpoint.
    fileprivate var postponesCopy: Bool {
        guard now - startedAt < Node.provingTime, crashes.rapidLoop(of: .agent, at: now) != nil else {
            return false
        }
        return store.data.state == .cloning || store.data.state == .rewinding
            || hasDiverged && !postgres.isStreaming
    }

    var restartProblems: [Problem] {
        Crash.Program.allCases.compactMap { program in
            crashes.loop(of: program, at: now).map { loop in
                .alarm(
                    .restartLoop, of: me.name, part: program.rawValue, "\(me): \(program.describe(loop))",
                    remedy: program.remedy(on: me))
            }
        }
    }

    /// The readiness fault of a member that has a rapid restart loop. Because of it, a failover prefers the
    /// other members.
    var restartFault: ReadinessFault? {
        for program in Crash.Program.allCases {
            guard let loop = crashes.rapidLoop(of: program, at: now) else { continue }
            return ReadinessFault(.stability, program.describe(loop), remedy: program.remedy(on: me))
        }
        return nil
    }
}

extension Crash.Program {
    private var names: (text: String, unit: String) {
        switch self {
        case .agent: ("the agent", "matriarchd")
        case .guardProcess: ("matriarch-guard", "matriarch-guard")
        case .proxy: ("the proxy", "matriarch-proxy")
        case .postgres: ("Postgres", "matriarch-guard")
        }
    }

    /// Returns a sentence about a restart loop of this program, with the latest cause that was observed.
    func describe(_ loop: [Crash]) -> String {
        let span = (loop.last?.at ?? .zero) - (loop.first?.at ?? .zero)
        let cause = loop.last { $0.cause != nil }?.cause.map { "; " + $0 } ?? ""
        return "\(names.text) has crashed or been killed \(loop.count) times in "
            + "\(max(span, .seconds(1)).roughly)\(cause)"
    }

    fileprivate func remedy(on member: MemberID) -> String {
        "if the OOM killer is named, give \(member) more memory, or lower shared_buffers, work_mem or "
            + "max_connections. Otherwise read `journalctl -u \(names.unit)` and dmesg on \(member)"
    }
}
