import Consensus

/// The versioned list of active cluster-wide alarms, which agents send to each other. An alarm is active if
/// an event has recorded its beginning and no event has recorded its end yet.
public struct SharedAlarms: Hashable, Codable, Sendable {
    var version = Version.none
    var open: [Problem] = []
}

/// The alarm state that an agent saves on disk for the next agent process on the same node. Without it, a
/// restart of the agent could raise an alarm twice, or never record the alarm's end.
public struct PersistedAlarms: Hashable, Codable, Sendable {
    var own: [Problem] = []
    var shared = SharedAlarms()
    /// Whether the agent that saved this state was stopped on purpose. The default is true, so that the first
    /// start of a node is treated like a start after a planned stop.
    var wasStopped = true

    public init() {}

    /// Adds the time that has passed since this state was saved to the age of every alarm.
    public mutating func age(byMilliseconds length: Int64) {
        for index in own.indices { own[index].ageMilliseconds &+= length }
        for index in shared.open.indices { shared.open[index].ageMilliseconds &+= length }
    }
}

/// Tracks how long each problem has lasted, and which problems have been raised as alarms by recording an
/// event. The tracker is updated by a periodic search for problems, called a survey. It serves only for
/// reporting: none of the agent's decision rules reads it.
struct AlarmTracker: Sendable {
    /// An active alarm: a problem whose beginning has been recorded as an event, and whose end has not.
    struct RaisedAlarm: Sendable {
        var problem: Problem
        let since: Instant
        /// The last time at which a survey (the periodic search for problems) found this problem.
        var foundAt: Instant
        /// Whether a previous agent process raised this alarm, and the current process has not detected the
        /// problem itself yet.
        var isInherited = false

        init(_ problem: Problem, at now: Instant) {
            (self.problem, since, foundAt) = (problem, problem.beginning(at: now), now)
            self.problem.ageMilliseconds = 0
        }
    }

    private static let surveyInterval = Duration.seconds(2)

    private(set) var raised: [RaisedAlarm] = []
    /// The problems that this member includes in its status report, as of the last survey. They are the
    /// member's own problems and, on the primary, the cluster problems that only the primary can detect.
    private(set) var reported: [Problem] = []
    /// The problems that the daemon has detected outside this module, each with the time at which it expires.
    private(set) var outside: [(problem: Problem, until: Instant)] = []
    /// Whether this agent was started after a planned stop, and has not seen the cluster in service since.
    private(set) var wasStopped = true
    /// The time since which this member has been responsible for raising and clearing the cluster-wide
    /// alarms. It is nil while this member is not responsible.
    private(set) var speakingSince: Instant?
    /// A counter that increases whenever the alarm state has changed enough that `PersistedAlarms` should be
    /// saved again.
    private(set) var revision = 0
    private var version = Version.none
    /// For each current problem, the time when it was first found (`found`) and the time when its alarm delay
    /// began to run (`unexcused`). The delay does not run, and `unexcused` is nil, while the problem has no
    /// `delay`, for example because planned work explains it.
    private var onsets: [Problem.Key: (found: Instant, unexcused: Instant?)] = [:]
    /// The keys of this member's own alarms that the current agent process has raised or cleared. Reminders
    /// of these alarms from other members are ignored.
    private var known: Set<Problem.Key> = []
    private var localKinds: [String] = []
    private var surveyAt = Instant.distantPast

    func entry(_ key: Problem.Key) -> RaisedAlarm? { raised.first { $0.problem.key == key } }
    func onset(of problem: Problem) -> Instant? { onsets[problem.key]?.found }

    /// Returns whether `problem` has lasted for its `delay`, so that its alarm may be raised.
    func hasLasted(_ problem: Problem, at now: Instant) -> Bool {
        problem.delay.map { now - (onsets[problem.key]?.unexcused ?? now) >= $0 } ?? false
    }

    // MARK: surveys

    /// Makes the next survey due immediately.
    mutating func hurry() { surveyAt = .distantPast }

    /// Returns whether a survey is due, and if so schedules the next one. A survey is due immediately when
    /// the kinds of the `local` problems have changed. Otherwise a short-lived problem could be missed: a
    /// hang, for example, ends as soon as the agent kills the hung Postgres.
    mutating func beginSurveyIfDue(local: [Problem], at now: Instant) -> Bool {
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
        raised.append(RaisedAlarm(problem, at: now))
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

    /// The version of the list of cluster-wide alarms, which is sent with Raft heartbeats and their replies.
    /// It is nil while no cluster-wide alarm is active.
    var openVersion: Version? { raised.contains { $0.problem.isShared } ? version : nil }

    /// Adopts the cluster-wide alarms in a received message if they are newer than this agent's.
    ///
    /// - Returns: This agent's cluster-wide alarms if the sender's list is out of date, and nil otherwise.
    mutating func heard(_ envelope: PeerMessage, at now: Instant) -> SharedAlarms? {
        if let theirs = envelope.alarms, theirs.version > version { adopt(theirs, at: now) }
        let theirs = envelope.alarms?.version ?? envelope.alarmVersion
        guard theirs.map({ $0 < version }) ?? (openVersion != nil) else { return nil }
        return SharedAlarms(version: version, open: open(shared: true, at: now))
    }

    private mutating func adopt(_ shared: SharedAlarms, at now: Instant) {
        raised = raised.filter { !$0.problem.isShared } + shared.open.map { RaisedAlarm($0, at: now) }
        (version, revision) = (shared.version, revision + 1)
    }

    /// The keys of this member's own active problems that have the severity `alarm`, or nil if there are
    /// none.
    var ownKeys: [Problem.Key]? {
        if raised.isEmpty { return nil }
        let keys = raised.map(\.problem).filter { !$0.isShared && $0.severity == .alarm }.map(\.key)
        return keys.isEmpty ? nil : keys
    }

    /// Restores the alarms that, according to another member, this member had before its agent was restarted.
    mutating func reminded(of keys: [Problem.Key], at now: Instant) {
        for key in keys where !known.contains(key) && entry(key) == nil {
            guard let kind = ProblemKind(rawValue: key.kind), let member = key.member else { continue }
            let problem = Problem.alarm(
                kind, of: member, part: key.part, "\(member) had this alarm before its agent was restarted",
                remedy: "wait until the restarted agent has checked whether the problem still exists")
            raised.append(RaisedAlarm(problem, at: now))
            (raised[raised.count - 1].isInherited, revision) = (true, revision + 1)
        }
    }

    func memory(isStopping: Bool, at now: Instant) -> PersistedAlarms {
        var memory = PersistedAlarms()
        (memory.own, memory.wasStopped) = (open(shared: false, at: now), isStopping)
        memory.shared = SharedAlarms(version: version, open: open(shared: true, at: now))
        return memory
    }

    mutating func inherit(_ memory: PersistedAlarms, at now: Instant) {
        (raised, wasStopped) = (memory.own.map { RaisedAlarm($0, at: now) }, memory.wasStopped)
        for index in raised.indices { raised[index].isInherited = true }
        adopt(memory.shared, at: now)
    }
}
