internal import Lab

/// Holds the hook's calls and the reported downtime against what was done to the cluster.
enum AlarmJudge {
    enum Due: Equatable {
        /// An alarm of one of these kinds that names the victim, if there is one.
        case alarm([String])
        /// Planned work.
        case silence
        /// The fault passes, or the cluster repairs it or need not notice it.
        case anything
    }

    /// These tell of something that has happened, and have no end.
    private static let incidents = ["failover", "downtime", "abdicated", "rolled-back", "archive-hold-lost"]

    static func due(after fault: String) -> Due {
        table.first { $0.faults.contains(fault) }?.due ?? .anything
    }

    static let table: [(faults: [String], due: Due)] = [
        (
            [
                "isolate", "deaf", "mute", "halves", "kill-matriarchd", "kill-matriarchd-matriarch-guard",
                "stop-matriarchd", "power",
                "lose-machine", "stop-machine", "slow-replay",
            ], .alarm(["member-lost"])
        ),
        (
            Scarcity.allCases.filter { $0 != .agentMemory }.map(ScarcityJudge.faultName),
            .alarm(["resource-exhausted"])
        ),
        ([ScarcityJudge.faultName(of: .agentMemory)], .alarm(["restart-loop"])),
        (["freeze-all"], .alarm(["downtime", "failover"])),
        (["cut-replication"], .alarm(["not-ready", "cut-off"])),
        (["stop-postgres", "hung-disk"], .alarm(["postgres-hung"])),
        (["full-disk"], .alarm(["wal-space-low", "disk-filling"])),
        (["archive-outage", "archive-outage-and-loss"], .alarm(["archive-fails"])),
        (["lose-quorum", "lose-standbys"], .alarm(["no-quorum"])),
        (
            [
                "switchover", "signal", "upgrade", "restart-postgres", "pause", "patch-node", "restart-all",
                "reboot-all", "clone-again", "remove-member",
            ], .silence
        ),
    ]

    /// - Parameter calls: those since the fault began.
    static func complaint(about due: Due, victim: String?, _ calls: [Pager.Call]) -> String? {
        let alarms = calls.filter(\.isAlarm)
        switch due {
        case .alarm(let kinds):
            let isTold = alarms.contains { call in
                kinds.contains(call.kind)
                    && victim.map { call.member == $0 && call.text.contains($0) } ?? true
            }
            return isTold ? nil : "NO ALARM: none of \(kinds) about \(victim ?? "the cluster"), but \(alarms)"
        case .silence: return alarms.first.map { "FALSE ALARM: planned work raised \($0.id): \($0.text)" }
        case .anything: return nil
        }
    }

    /// Of a repaired cluster: each alarm that is a state has begun once and ended once.
    static func unpaired(_ calls: [Pager.Call]) -> [String] {
        let states = Dictionary(grouping: calls.filter { !incidents.contains($0.kind) }, by: \.id)
        // An agent that is killed just after it has raised an alarm may not have saved that, and its
        // successor raises the alarm again (docs/internals/problems.md: Limits). Only a restart loop makes
        // that likely.
        func isPaired(_ calls: [Pager.Call]) -> Bool {
            let isLoop = calls.first.map { $0.id == "restart-loop/\($0.member)/agent" } ?? false
            return calls.suffix(2).map(\.isAlarm) == [true, false]
                && calls.dropLast(2).allSatisfy { isLoop && $0.isAlarm }
        }
        return states.filter { !isPaired($0.value) }.map { "NOT ONCE: \($0.value)" }
            .sorted()
    }

    static func complaint(aboutDowntime told: Duration, isLowerBound: Bool, seen: ClosedRange<Duration>)
        -> String?
    {
        guard told - seen.upperBound > .seconds(1) || !isLowerBound && seen.lowerBound - told > .seconds(1)
        else { return nil }
        return
            "DOWNTIME: events says \(isLowerBound ? "at least " : "")\(told.forPeople)"
            + ", and clients saw \(text(seen))"
    }

    static func text(_ seen: ClosedRange<Duration>) -> String {
        seen.lowerBound.forPeople
            + (seen.lowerBound == seen.upperBound ? "" : " to \(seen.upperBound.forPeople)")
    }
}
