public import Consensus

/// A condition that is currently wrong with the cluster or with one member, together with its remedy
/// (docs/internals/problems.md). The coding keys are the JSON keys that `matriarch alarms --json` prints.
public struct Problem: Hashable, Codable, Sendable {
    /// The identity of a problem. The key stays the same for as long as the problem lasts, even if the
    /// problem's text or severity changes.
    public struct Key: Hashable, Codable, Sendable, CustomStringConvertible {
        public var kind: String
        public var member: String?
        public var part: String?

        public var description: String { [kind, member, part].compactMap { $0 }.joined(separator: "/") }
    }

    /// The raw value of a `ProblemKind`. It is stored as a string because an agent of a later release may
    /// report kinds that this release does not know.
    public var kind: String
    /// The name of the affected member, or nil if the problem concerns the whole cluster.
    public var member: String?
    /// The name of the affected check, replication slot or backup repository. It distinguishes several
    /// problems of the same kind on one member or cluster, and is nil if no such distinction is needed.
    public var part: String?
    public var severity: DiagnosticFinding.Severity
    /// A sentence for the operator that says what is wrong, and names the affected member if there is one.
    public var cause: String
    public var remedy: String
    public var ageMilliseconds: Int64 = 0
    /// The time at which the problem began, in ISO 8601 format. It is nil until the daemon fills it in,
    /// because this module does not read the wall clock.
    public var since: String?
    public var consequences: [Problem] = []
    /// The names of the members whose absence would explain this problem, or nil if there are none. If one of
    /// these members is down, this problem is listed as a consequence of that member's problem.
    var absentees: [String]?
    /// A text that identifies how far the problem has developed, or nil if the problem has no stages. The
    /// alarm is raised again whenever this text changes, for example when one more damaged table is found.
    public var stage: String?
    /// How long the problem must last before an event is recorded for it. Nil means that no event is ever
    /// recorded.
    var delay: Duration?
    /// Whether normal operation can briefly look like this problem. If so, an alarm is shown only as a
    /// warning until `delay` has passed.
    var isRoutineAtFirst = false

    private enum CodingKeys: String, CodingKey {
        case kind, member, part, severity, cause, remedy, since, consequences, absentees, stage
        case ageMilliseconds = "age_ms"
    }

    /// Creates a problem for which no event is recorded, normally a note or a warning.
    init(
        _ severity: DiagnosticFinding.Severity, _ kind: ProblemKind, of member: String? = nil,
        part: String? = nil,
        _ cause: String, remedy: String
    ) {
        (self.severity, self.kind, self.member, self.part) = (severity, kind.rawValue, member, part)
        (self.cause, self.remedy) = (cause.bounded, remedy)
    }

    public static func alarm(
        _ kind: ProblemKind, of member: String? = nil, part: String? = nil, _ cause: String, remedy: String,
        after delay: Duration? = .zero
    ) -> Problem {
        var problem = Problem(.alarm, kind, of: member, part: part, cause, remedy: remedy)
        problem.delay = delay
        return problem
    }

    /// Returns a copy of this problem that is shown only as a warning at first, because normal operation or
    /// planned work may explain it.
    ///
    /// - Parameter length: How long the problem stays a warning before its alarm is raised. With nil, the
    ///   alarm is never raised.
    func routine(for length: Duration?) -> Problem {
        var problem = self
        (problem.delay, problem.isRoutineAtFirst) = (length, true)
        return problem
    }

    /// This problem as another agent would decode it from this member's status report. `delay` and
    /// `isRoutineAtFirst` are reset, because they are not sent.
    var asReported: Problem {
        var problem = routine(for: nil)
        problem.isRoutineAtFirst = false
        return problem
    }

    func aged(from start: Instant, to now: Instant) -> Problem {
        var problem = self
        problem.ageMilliseconds = max(ageMilliseconds, (now - start).milliseconds)
        return problem
    }

    /// The separator between the cause and the remedy in the text of an event.
    public static let remedyMark = ". What to do: "

    public var key: Key { Key(kind: kind, member: member, part: part) }
    public var knownKind: ProblemKind? { ProblemKind(rawValue: kind) }
    /// How problems of this kind are handled; nil for a kind that only a later release knows.
    public var definition: ProblemDefinition? { knownKind?.definition }
    public func isOf(_ kind: ProblemKind) -> Bool { self.kind == kind.rawValue }

    /// The text of the cause, followed by the texts of all its consequences.
    public var text: String {
        cause + (consequences.isEmpty ? "" : ". Also: " + consequences.map(\.cause).joined(separator: "; "))
    }

    /// Returns the instant at which the problem began, computed from its age. The age is clamped to between
    /// zero and 100 years, because it may come from another agent or from a file.
    public func beginning(at now: Instant) -> Instant {
        now - .milliseconds(min(max(0, ageMilliseconds), 100 * 365 * 86_400_000))
    }
}
