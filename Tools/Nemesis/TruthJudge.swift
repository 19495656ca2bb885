internal import FoundationEssentials
internal import Lab

/// Holds what the alarms and events say about causes and durations against what was really done to the
/// cluster, and against what its clients saw.
struct TruthJudge {
    /// A kind of fault that a message can blame on a member.
    enum Cause: Sendable {
        /// The member's machine, agent or network has failed or was frozen.
        case silence
        /// The member's Postgres was killed or stopped by the fault, or hangs.
        case postgres
        /// The member's disk hangs, is slow or is full, or its state can't be written.
        case disk
        /// The member's replication connections were cut.
        case replication
        /// The archive can't be reached.
        case archive
        /// The member's machine has lost the data that it had.
        case lostData
        /// The member has run out of a resource other than disk space.
        case scarcity
        /// No fault of the nemesis causes this.
        case other
    }

    /// One line of `matriarch events --json`.
    struct Event: Decodable {
        struct Downtime: Decodable {
            let milliseconds: Int
            let atLeast: Bool
            let reason: String?
        }

        let time: String
        let node: String
        let kind: String
        let text: String
        let cause: String?
        let downtime: Downtime?

        static func all(in lines: String) throws -> [Event] {
            let decoder = JSONDecoder()
            decoder.keyDecodingStrategy = .convertFromSnakeCase
            return try lines.split(separator: "\n").filter { $0.hasPrefix("{") }.map {
                try decoder.decode(Event.self, from: Data($0.utf8))
            }
        }
    }

    /// The members that the fault has hit.
    let victims: Set<String>
    let causes: Set<Cause>

    /// The alarms that report only an effect, which a fault on any member can have. Any other alarm is a
    /// diagnosis, and must be in `diagnoses`.
    private static let effects: Set = [
        "failover", "no-quorum", "no-writes", "writes-stuck", "durability", "member-down", "vacuum-held",
        "downtime",
    ]

    /// For each alarm that diagnoses a fault, the causes that make the diagnosis true.
    private static let diagnoses: [String: Set<Cause>] = [
        "member-lost": [.silence, .disk], "postgres-hung": [.postgres, .disk],
        "postgres-fails": [.postgres, .disk],
        "abdicated": [.postgres, .disk], "wal-space-low": [.disk], "disk-filling": [.disk],
        "disk-slow": [.disk],
        "disk-read-only": [.disk], "state-unwritten": [.disk], "work-stalled": [.disk],
        "cut-off": [.replication],
        "not-ready": [.replication, .postgres, .disk, .archive, .scarcity],
        "archive-fails": [.archive, .disk],
        "archive-gap": [.archive], "archive-hold-lost": [.archive], "backup-fails": [.archive],
        "rolled-back": [.lostData], "resource-exhausted": [.scarcity], "restart-loop": [.scarcity],
    ]

    /// Statements that blame a cause. The first group of a pattern, if it has one, is the member that is
    /// blamed.
    private static let claims: [(pattern: String, causes: Set<Cause>)] = [
        (#"(\w+) stopped responding"#, [.silence, .disk, .postgres]),
        (#"(\w+) stalled until"#, [.silence]),
        (#"Postgres on (\w+) (?:failed|had exited)"#, [.postgres, .disk]),
        (#"(?:took over from \w+|downtime): Postgres on (\w+) has exited"#, [.postgres, .disk]),
        (#"(?:its|the) disk hangs|write to its WAL disk has completed"#, [.disk]),
        (
            #"connection attempts to Postgres have hung|Postgres does not answer the agent"#,
            [.postgres, .disk]
        ),
        (#"restored to an older state"#, [.lostData]),
        (#"(\w+) had been shut down"#, [.other]),
    ]

    private func isTrue(_ possible: Set<Cause>, of member: String?) -> Bool {
        // The archive belongs to no member, and a cut between two members is a fault of both.
        let ofAnyone = !possible.isDisjoint(with: causes.intersection([.archive, .replication]))
        return ofAnyone || !possible.isDisjoint(with: causes) && member.map(victims.contains) ?? true
    }

    /// Returns a complaint for each alarm that diagnoses a fault which its member did not have.
    func complaints(about calls: [Pager.Call]) -> [String] {
        calls.filter { $0.isAlarm && !Self.effects.contains($0.kind) }.compactMap { call in
            isTrue(Self.diagnoses[call.kind] ?? [], of: call.member.isEmpty ? nil : call.member)
                ? nil : "FALSE CAUSE: \(call.id): \(call.text)"
        }
    }

    /// Returns a complaint for each text that states a cause which did not happen. A list of possible causes
    /// and the advice at the end of a text state nothing.
    func complaints(aboutTexts texts: [String]) throws -> [String] {
        let claims = try Self.claims.map { (try Regex($0.pattern), $0.causes) }
        return Set(texts).sorted().filter { text in
            let statement = text.replacing(#/(?s)(?i:possible cause|\. What to do: ).*/#, with: "")
            return claims.contains { pattern, possible in
                statement.matches(of: pattern).contains { match in
                    let member = match.output.count > 1 ? match.output[1].substring.map(String.init) : nil
                    return !isTrue(possible, of: member)
                }
            }
        }.map { "FALSE CAUSE: \($0)" }
    }

    /// Returns the duration without writes that a text states, or nil if it states none.
    static func downtime(in text: String) -> (length: Duration, isLowerBound: Bool)? {
        let pattern =
            #/
            (?: writes\ commit\ again | clients\ can\ write\ again | took\ over\ from\ \w+
              | is\ the\ primary\ again | writes\ were\ interrupted )
            [^:]*? \s (?: after | for | caused | lasted ) \s (at\ least\ )? (\d+) \s (s|min) \b
            /#
        guard let match = text.firstMatch(of: pattern), let number = Int(match.2) else { return nil }
        return (.seconds(match.3 == "min" ? number * 60 : number), match.1 != nil)
    }

    /// Returns a complaint if a stated duration is wrong by more than two seconds.
    ///
    /// - Parameter hasWitness: Whether an agent survived the whole interruption. If none did, a lower bound
    ///   need only be true.
    static func complaint(
        about text: String, stating told: (length: Duration, isLowerBound: Bool), seen: ClosedRange<Duration>,
        hasWitness: Bool
    ) -> String? {
        let isTooShort = seen.lowerBound - told.length > .seconds(2) && (hasWitness || !told.isLowerBound)
        guard isTooShort || told.length - seen.upperBound > .seconds(2) else { return nil }
        return "DOWNTIME: clients saw \(AlarmJudge.text(seen)), but: \(text)"
    }
}

extension TruthJudge {
    /// What each fault does to the members that it hits. A fault that is not listed does nothing that a
    /// message may blame.
    static let causesOfFaults: [(faults: [String], causes: Set<Cause>)] = [
        (
            ["isolate", "deaf", "mute", "lossy", "link", "halves", "ring", "stall-network"],
            [.silence, .replication]
        ),
        (["cut-replication"], [.replication]),
        (
            [
                "kill-matriarchd", "stop-matriarchd", "power", "power-of-all", "stop-machine", "slow-replay",
                "lose-quorum", "lose-standbys", "stall-standbys", "stall-primary", "freeze-all",
                "restart-agents",
            ], [.silence]
        ),
        (["kill-matriarchd-matriarch-guard"], [.silence, .postgres]),
        (["kill-postgres", "stop-postgres", "kill-matriarch-guard", "stop-matriarch-guard"], [.postgres]),
        (["kill-matriarch-proxy", "stop-matriarch-proxy"], [.replication]),
        (["lose-machine", "remove-member"], [.silence, .lostData]),
        (["full-disk", "hung-disk", "slow-disk", "read-only-state"], [.disk]),
        (["archive-outage"], [.archive]), (["archive-outage-and-loss"], [.archive, .silence]),
        (["no-packet-size", "no-ports"], [.scarcity, .replication]),
        (["no-agent-memory"], [.scarcity, .silence]),
        (
            [
                "no-processes", "no-memory", "no-descriptors", "no-agent-descriptors", "no-proxy-descriptors",
                "no-shared-memory", "no-log",
            ], [.scarcity]
        ),
        (["patch-node", "reboot-all"], [.other]),
    ]

    init(fault: String, victims: [String]) {
        self.init(
            victims: Set(victims),
            causes: Self.causesOfFaults.first { $0.faults.contains(fault) }?.causes ?? [])
    }
}
