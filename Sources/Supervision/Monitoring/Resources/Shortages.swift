public import Consensus

/// The resources that this member has recently run out of.
struct ShortageTracker: Sendable {
    private struct Sighting {
        var shortage: Shortage
        var at: Instant
    }

    /// How long a shortage counts after it was last observed. A probe often passes by chance while most
    /// clients fail, so one success does not end a shortage.
    private static let holdTime = Duration.seconds(20)

    private var sightings: [Sighting] = []

    mutating func observed(_ shortage: Shortage, at now: Instant) {
        sightings.removeAll {
            now - $0.at >= Self.holdTime
                || $0.shortage.resource == shortage.resource
                    && $0.shortage.silencesLogins == shortage.silencesLogins
        }
        sightings.append(Sighting(shortage: shortage, at: now))
    }

    /// Returns the latest observation of each resource that is short now.
    func current(at now: Instant) -> [Shortage] {
        if sightings.isEmpty { return [] }
        return Shortage.Resource.allCases.compactMap { resource in
            sightings.last { $0.shortage.resource == resource && now - $0.at < Self.holdTime }?.shortage
        }
    }

    func silencesLogins(at now: Instant) -> Bool {
        sightings.contains { $0.shortage.silencesLogins && now - $0.at < Self.holdTime }
    }
}

/// Reports shortages to the operator. A lack of processes, memory, descriptors, shared memory or ports never
/// causes a failover: open sessions keep working, and the clients would exhaust the next primary too.
extension Node {
    /// A message saying that Postgres can't write to its log, or nil if it can. Every statement that logs
    /// then blocks, so this counts as a hang.
    var logStall: String? {
        guard let silence = freshHealth?.logSilence, silence >= settings.hangTimeout,
            now - max(fence.wokeAt ?? .distantPast, health.haltEndedAt) >= settings.hangTimeout,
            !health.isHaltedByGuard
        else { return nil }
        return "the process that reads Postgres' log output has stopped reading, so every statement that "
            + "writes to the server log hangs"
    }

    mutating func watchLog() {
        health.observe(isLogBlocked: freshHealth?.logSilence ?? .zero >= HealthReport.calmSilence)
        if let logStall { shortages.observed(Shortage(.log, logStall), at: now) }
    }

    /// Returns whether `member` has run out of something that every new session needs.
    func isTooShortForLogins(_ member: MemberID) -> Bool {
        let needed: [Shortage.Resource] = [.processes, .memory, .descriptors]
        if member == me { return shortages.current(at: now).contains { needed.contains($0.resource) } }
        return peers.report(of: member)?.report.problems?.contains { problem in
            problem.isOf(.resourceExhausted) && needed.contains { $0.rawValue == problem.part }
        } ?? false
    }

    var shortageProblems: [Problem] {
        shortages.current(at: now).map { shortage in
            let outcome =
                shortage.resource == .log && isCurrentPrimary && hang != nil ? "; \(hangOutcome)" : ""
            return .alarm(
                .resourceExhausted, of: me.name, part: shortage.resource.rawValue,
                "\(me): \(shortage.symptom)\(outcome)", remedy: shortage.resource.remedy(on: me))
        }
    }
}

extension Shortage.Resource {
    public func remedy(on member: MemberID) -> String {
        switch self {
        case .processes:
            "close some sessions or use a connection pooler, or raise the limit on processes on \(member). "
                + "The limit should exceed max_connections by at least 100"
        case .memory:
            "close some sessions, lower work_mem, or give \(member) more memory"
        case .descriptors:
            "close some sessions, or raise the limit on open files on \(member) (LimitNOFILE, the "
                + "container's ulimit, or fs.file-max)"
        case .sharedMemory:
            "if /dev/shm on \(member) is full, enlarge it (--shm-size for a container) or remove other "
                + "programs' files from it. If the lock table is full, raise max_locks_per_transaction"
        case .ports:
            "let clients keep their connections open, or widen net.ipv4.ip_local_port_range on \(member)"
        case .log:
            "restart or repair whatever reads the log on \(member): systemd-journald, the container's log "
                + "driver, or Postgres' logging collector"
        case .packetSize:
            "set the MTU of the network interface on \(member) to a size that passes, or repair the "
                + "network. To test a size, run `ping -M do -s SIZE` to another member"
        }
    }
}
