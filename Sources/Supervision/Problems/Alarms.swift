import Consensus

/// The shared problems that an event has told of, and whose end none has.
public struct SharedAlarms: Hashable, Codable, Sendable {
    var version = Version.none
    var open: [Problem] = []
}

/// What an agent leaves to the next one, so that no alarm begins twice or never ends.
public struct AlarmMemory: Hashable, Codable, Sendable {
    var own: [Problem] = []
    var shared = SharedAlarms()
    /// The agent was told to stop. A node's first agent counts as following such a one.
    var wasStopped = true

    public init() {}

    public mutating func age(byMilliseconds length: Int64) {
        for index in own.indices { own[index].ageMilliseconds &+= length }
        for index in shared.open.indices { shared.open[index].ageMilliseconds &+= length }
    }
}

/// Since when each problem has lasted, and which of them events have told of. No rule reads this.
struct Alarms: Sendable {
    struct Raised: Sendable {
        var problem: Problem
        let since: Instant
        /// When a survey last found it.
        var foundAt: Instant
        /// An earlier agent raised it, and this one has not found it yet.
        var isInherited = false

        init(_ problem: Problem, at now: Instant) {
            (self.problem, since, foundAt) = (problem, problem.beginning(at: now), now)
            self.problem.ageMilliseconds = 0
        }
    }

    private static let surveyInterval = Duration.seconds(2)

    private(set) var raised: [Raised] = []
    /// What the last survey found of this member, and as primary of the cluster, for its report.
    private(set) var reported: [Problem] = []
    /// What the daemon has found.
    private(set) var outside: [(problem: Problem, until: Instant)] = []
    private(set) var wasStopped = true
    /// Since when this member speaks for the cluster.
    private(set) var speakingSince: Instant?
    /// Changes with each `AlarmMemory` that is worth keeping.
    private(set) var revision = 0
    private var version = Version.none
    /// A delay does not run while planned work explains the problem.
    private var onsets: [Problem.Key: (found: Instant, unexcused: Instant?)] = [:]
    /// The member's own alarms that this agent has begun or ended.
    private var known: Set<Problem.Key> = []
    private var localKinds: [String] = []
    private var surveyAt = Instant.distantPast

    func entry(_ key: Problem.Key) -> Raised? { raised.first { $0.problem.key == key } }
    func onset(of problem: Problem) -> Instant? { onsets[problem.key]?.found }

    func hasLasted(_ problem: Problem, at now: Instant) -> Bool {
        problem.delay.map { now - (onsets[problem.key]?.unexcused ?? now) >= $0 } ?? false
    }

    // MARK: surveys

    mutating func hurry() { surveyAt = .distantPast }

    /// A hang is over with the kill that it causes, so a change of the local problems waits for nothing.
    mutating func takeTurnToSurvey(local: [Problem], at now: Instant) -> Bool {
        guard now >= surveyAt || !local.elementsEqual(localKinds, by: { $0.kind == $1 }) else { return false }
        (surveyAt, localKinds) = (now + Self.surveyInterval, local.map(\.kind))
        return true
    }

    mutating func report(_ problems: [Problem]) { reported = problems }

    mutating func surveyed(_ found: [Problem], speaks: Bool, isInService: Bool, at now: Instant) {
        onsets = Dictionary(
            found.map { problem in
                let (known, isExcused) = (onsets[problem.key], problem.delay == nil)
                return (problem.key, (known?.found ?? now, isExcused ? nil : known?.unexcused ?? now))
            }
        ) { $1 }
        speakingSince = speaks ? speakingSince ?? now : nil
        if isInService { wasStopped = false }
        for index in raised.indices {
            guard let problem = found.first(where: { $0.key == raised[index].problem.key }) else { continue }
            (raised[index].problem.cause, raised[index].problem.remedy) = (problem.cause, problem.remedy)
            (raised[index].isInherited, raised[index].foundAt) = (false, now)
        }
    }

    mutating func observe(_ kind: ProblemKind, _ problem: Problem?, until end: Instant) {
        outside.removeAll { $0.problem.isOf(kind) }
        if let problem { outside.append((problem, end)) }
    }

    mutating func raise(_ problem: Problem, in term: Term, at now: Instant) {
        end(problem, in: term)
        raised.append(Raised(problem, at: now))
    }

    mutating func end(_ problem: Problem, in term: Term) {
        raised.removeAll { $0.problem.key == problem.key }
        if problem.isShared { version = Version(term: max(term, version.term), index: version.index &+ 1) }
        if !problem.isShared { known.insert(problem.key) }
        revision += 1
    }

    mutating func primaryOpened() { wasStopped = false }
    mutating func stopping() { revision += 1 }

    // MARK: other agents

    private func open(shared: Bool, at now: Instant) -> [Problem] {
        raised.filter { $0.problem.isShared == shared }.map { $0.problem.aged(from: $0.since, to: now) }
    }

    /// Rides on heartbeats and their answers; nil while no shared alarm is open.
    var openVersion: Version? { raised.contains { $0.problem.isShared } ? version : nil }

    /// - Returns: the shared alarms, if the sender lacks them.
    mutating func heard(_ envelope: Envelope, at now: Instant) -> SharedAlarms? {
        if let theirs = envelope.alarms, theirs.version > version { adopt(theirs, at: now) }
        let theirs = envelope.alarms?.version ?? envelope.alarmVersion
        guard theirs.map({ $0 < version }) ?? (openVersion != nil) else { return nil }
        return SharedAlarms(version: version, open: open(shared: true, at: now))
    }

    private mutating func adopt(_ shared: SharedAlarms, at now: Instant) {
        raised = raised.filter { !$0.problem.isShared } + shared.open.map { Raised($0, at: now) }
        (version, revision) = (shared.version, revision + 1)
    }

    var ownKeys: [Problem.Key]? {
        if raised.isEmpty { return nil }
        let keys = raised.map(\.problem).filter { !$0.isShared && $0.severity == .alarm }.map(\.key)
        return keys.isEmpty ? nil : keys
    }

    mutating func reminded(of keys: [Problem.Key], at now: Instant) {
        for key in keys where !known.contains(key) && entry(key) == nil {
            guard let kind = ProblemKind(rawValue: key.kind), let member = key.member else { continue }
            let problem = Problem.alarm(
                kind, of: member, part: key.part, "\(member) had this alarm before its agent was restarted",
                remedy: "wait until the restarted agent has checked whether the problem still exists")
            raised.append(Raised(problem, at: now))
            (raised[raised.count - 1].isInherited, revision) = (true, revision + 1)
        }
    }

    func memory(isStopping: Bool, at now: Instant) -> AlarmMemory {
        var memory = AlarmMemory()
        (memory.own, memory.wasStopped) = (open(shared: false, at: now), isStopping)
        memory.shared = SharedAlarms(version: version, open: open(shared: true, at: now))
        return memory
    }

    mutating func inherit(_ memory: AlarmMemory, at now: Instant) {
        (raised, wasStopped) = (memory.own.map { Raised($0, at: now) }, memory.wasStopped)
        for index in raised.indices { raised[index].isInherited = true }
        adopt(memory.shared, at: now)
    }
}
