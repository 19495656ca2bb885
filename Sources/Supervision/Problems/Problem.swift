public import Consensus

/// Something that is wrong now (docs/internals/problems.md). The keys are those of `matriarch alarms --json`.
public struct Problem: Hashable, Codable, Sendable {
    /// What tells one problem from another, for as long as it lasts.
    public struct Key: Hashable, Codable, Sendable, CustomStringConvertible {
        public var kind: String
        public var member: String?
        public var part: String?

        public var description: String { [kind, member, part].compactMap { $0 }.joined(separator: "/") }
    }

    /// A `ProblemKind`, as text: a later release may know more of them.
    public var kind: String
    /// The subject; nil for the cluster.
    public var member: String?
    /// The check, slot or repository, where a subject can have several problems of a kind.
    public var part: String?
    public var severity: Finding.Severity
    /// A sentence that names the subject.
    public var cause: String
    public var remedy: String
    public var ageMilliseconds: Int64 = 0
    /// Filled in by the daemon, which knows the wall clock: ISO 8601.
    public var since: String?
    public var consequences: [Problem] = []
    /// The members whose absence would explain this problem.
    var absentees: [String]?
    /// An alarm is raised again when this changes, as for one more damaged table.
    public var stage: String?
    /// How long the problem must last before an event tells of it; nil is for ever.
    var delay: Duration?
    /// Ordinary work looks like this for a while, so an alarm shows as a warning during its delay.
    var isRoutineAtFirst = false

    private enum CodingKeys: String, CodingKey {
        case kind, member, part, severity, cause, remedy, since, consequences, absentees, stage
        case ageMilliseconds = "age_ms"
    }

    /// A note or a warning. No event tells of it.
    init(
        _ severity: Finding.Severity, _ kind: ProblemKind, of member: String? = nil, part: String? = nil,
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

    /// - Parameter length: nil for as long as it lasts.
    func routine(for length: Duration?) -> Problem {
        var problem = self
        (problem.delay, problem.isRoutineAtFirst) = (length, true)
        return problem
    }

    /// As another agent reads it.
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

    /// Stands between cause and remedy in the text of an event.
    public static let remedyMark = ". What to do: "

    public var key: Key { Key(kind: kind, member: member, part: part) }
    public var knownKind: ProblemKind? { ProblemKind(rawValue: kind) }
    public func isOf(_ kind: ProblemKind) -> Bool { self.kind == kind.rawValue }

    /// The cause and what has followed from it.
    public var text: String {
        cause + (consequences.isEmpty ? "" : ". Also: " + consequences.map(\.cause).joined(separator: "; "))
    }

    /// When it began, by an age that another agent or a file gave.
    public func beginning(at now: Instant) -> Instant {
        now - .milliseconds(min(max(0, ageMilliseconds), 100 * 365 * 86_400_000))
    }
}
