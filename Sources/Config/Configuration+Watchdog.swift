extension Configuration {
    /// The shortest lease with which the guard can keep this node's watchdog fed; nil without one. It has
    /// room for the kill margin, a heartbeat and a round trip (docs/internals/guard.md: The watchdog).
    public var leastLease: Duration? {
        guard watchdogDevice != nil, nodeKind == .data else { return nil }
        return watchdogTimeout + .seconds(2 + watchdogTimeout.components.seconds / 8)
    }

    /// Why this node could not be the primary with that lease; nil when it could.
    public func refusal(ofLease lease: Duration) -> String? {
        guard let leastLease, lease < leastLease else { return nil }
        return
            "lease_duration = \(Quantity.text(lease)) is too short for watchdog_device: with "
            + "watchdog_timeout = \(Quantity.text(watchdogTimeout)), lease_duration must be at least "
            + Quantity.text(leastLease)
    }
}

extension SettingKind where Value == Duration {
    static func wholeSeconds(_ range: ClosedRange<Duration>) -> Self {
        let any = duration(range)
        return SettingKind(
            allowed: any.allowed + ", in whole seconds",
            parse: { (text) throws(Refusal) -> Duration in
                let value = try any.parse(text)
                guard value.components.attoseconds == 0 else {
                    throw .bad("the value is not a whole number of seconds")
                }
                return value
            },
            print: any.print)
    }
}
