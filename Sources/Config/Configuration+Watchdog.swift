/// Checks that the lease (`lease_duration`), which is the primary's time-limited permission to accept writes,
/// is long enough for this node's Linux watchdog device.
extension Configuration {
    /// The shortest lease with which `matriarch-guard` can keep feeding this node's watchdog; nil if the node
    /// uses no watchdog. The value is the watchdog's timeout plus room for a heartbeat, a network round trip,
    /// and the margin by which the guard kills Postgres before the lease expires (docs/internals/guard.md:
    /// The watchdog).
    public var minimumLeaseForWatchdog: Duration? {
        guard watchdogDevice != nil, nodeKind == .data else { return nil }
        return watchdogTimeout + .seconds(2 + watchdogTimeout.components.seconds / 8)
    }

    /// Returns an error message if `lease` is too short for this node's watchdog, so that the node could not
    /// be the primary. Returns nil if the lease is long enough.
    public func refusal(ofLease lease: Duration) -> String? {
        guard let minimumLeaseForWatchdog, lease < minimumLeaseForWatchdog else { return nil }
        return
            "lease_duration = \(UnitValueFormat.text(lease)) is too short for watchdog_device: with "
            + "watchdog_timeout = \(UnitValueFormat.text(watchdogTimeout)), lease_duration must be at least "
            + UnitValueFormat.text(minimumLeaseForWatchdog)
    }
}

extension SettingKind where Value == Duration {
    static func wholeSeconds(_ range: ClosedRange<Duration>) -> Self {
        let any = duration(range)
        return SettingKind(
            allowed: any.allowed + ", in whole seconds",
            parse: { (text) throws(InvalidSettingValue) -> Duration in
                let value = try any.parse(text)
                guard value.components.attoseconds == 0 else {
                    throw .bad("the value is not a whole number of seconds")
                }
                return value
            },
            print: any.print)
    }
}
