internal import Lab

/// Judges what the cluster has done while one member was out of a resource: it must not have made things
/// worse, and its alarm must name the resource.
struct ScarcityJudge {
    let resource: Scarcity
    let victim: String
    let wasPrimary: Bool

    /// The faults for the drill, one for each resource. Each lasts long enough for a wrong failover to
    /// happen.
    static let faults = Scarcity.allCases.map { resource in
        Fault(name: faultName(of: resource), least: hangTimeout + .seconds(8)) { scene in
            let node = scene.victim()
            let text = "\(scene.called(node)) runs out of \(resource.rawValue)"
            scene.reliefs.append(try node.run(outOf: resource))
            // The proxy meets a shortage only when a new client arrives.
            _ = try? Session(node.entrance, within: .seconds(1))
            return text
        }
    }

    static func faultName(of resource: Scarcity) -> String { "no-" + resource.rawValue }

    private static let hangTimeout = Duration.seconds(10)

    /// The longest downtime that is allowed: the better of plain PostgreSQL and a failover, plus two leases.
    /// A failover takes one lease, or `hang_timeout` if only a hang shows the fault.
    var allowedDowntime: Duration {
        let failover = resource == .log ? Self.hangTimeout : Scene.lease
        return (wasPrimary && resource.needsFailover ? failover : .zero) + Scene.lease * 2
    }

    /// - Parameters:
    ///   - calls: The hook's calls since the fault began.
    ///   - downtime: The longest time in which no client could write.
    ///   - primary: The primary at the end of the fault.
    func complaints(_ calls: [Pager.Call], downtime: Duration, primary: String?) -> [String] {
        let id = "\(resource.alarm.kind)/\(victim)/\(resource.alarm.part)"
        let isReplaced = wasPrimary && primary != victim
        return [
            calls.contains { $0.isAlarm && $0.id == id } ? nil : "NO ALARM: \(id) is missing from \(calls)",
            downtime <= allowedDowntime
                ? nil
                : "MADE WORSE: no writes for \(downtime.forPeople), more than \(allowedDowntime.forPeople)",
            isReplaced == (wasPrimary && resource.needsFailover)
                ? nil : "MADE WORSE: \(victim) was \(isReplaced ? "" : "not ")replaced as the primary",
        ].compactMap(\.self)
    }
}
