internal import Supervision

/// One request for a check, with what it is answered from.
///
/// Names and meanings are Patroni's, stricter where its answers promise too much.
struct HealthCheck {
    let report: HTTPReport
    let request: HTTPRequest

    /// A write works here now.
    var isWritable: Bool { report.isWritable(at: request.now) }
    /// The agent works, whatever Postgres does.
    var isAlive: Bool { report.isValid(at: request.now) }
    var isRunning: Bool { isAlive && report.isRunning }

    var isStandbyLeader: Bool {
        isRunning && report.role == .replica && report.status.source != nil
            && report.status.leader == report.status.node
    }

    /// A standby that may be read from, within what the request asks for.
    var isReplica: Bool {
        guard isRunning, report.role == .replica, !report.isTakingOver, !report.yieldsReads,
            !report.tags.contains("noloadbalance"), hasTags
        else { return false }
        if let wanted = request["replication_state"], wanted != report.replicationState { return false }
        return request["lag"].map { isWithin($0, report.lagBytes) } ?? true
    }

    /// It is a synchronous standby. One that is not streaming may have been dropped from the synchronous
    /// set since its last heartbeat.
    var isCounted: Bool { isReplica && isStreaming && report.copy != .uncounted }
    /// It has every acknowledged commit.
    var isSynchronous: Bool { isReplica && isStreaming && report.copy == .required }
    var isAsynchronous: Bool { isReplica && report.copy == .uncounted }

    var isReady: Bool {
        if isWritable { return true }
        guard isRunning, report.role == .replica, isStreaming, !report.yieldsReads else { return false }
        let lag = request["mode"] == "write" ? report.receivedLagBytes : report.lagBytes
        return isWithin(request["lag"] ?? String(report.readyLagBytes), lag)
    }

    private var isStreaming: Bool { report.replicationState == "streaming" }

    /// An unreadable limit or an unknown lag fails the check.
    private func isWithin(_ text: String, _ lag: UInt64?) -> Bool {
        guard let limit = Self.bytes(text), let lag else { return false }
        return lag <= limit
    }

    /// Every `tag_NAME=VALUE` must be a tag of this node; one without a value reads `true`.
    private var hasTags: Bool {
        request.arguments.filter { $0.name.hasPrefix("tag_") }.allSatisfy { name, value in
            Self.tags(report.tags).contains { "tag_" + $0.name == name && $0.value == value }
        }
    }

    static func tags(_ tags: [String]) -> [(name: String, value: String)] {
        tags.map { tag in
            let parts = tag.split(separator: "=", maxSplits: 1).map(String.init)
            return (parts[0], parts.count > 1 ? parts[1] : "true")
        }
    }

    /// "1048576", "16MB", "1 GB": the units of postgresql.conf.
    static func bytes(_ text: String) -> UInt64? {
        let digits = text.prefix { $0.isASCII && $0.isNumber }
        guard let number = UInt64(digits) else { return nil }
        let units: [String: UInt64] = [
            "": 1, "b": 1, "kb": 1 << 10, "mb": 1 << 20, "gb": 1 << 30, "tb": 1 << 40,
        ]
        let unit = text[digits.endIndex...].filter { $0 != " " }.lowercased()
        guard let factor = units[unit] else { return nil }
        let (product, overflow) = number.multipliedReportingOverflow(by: factor)
        return overflow ? nil : product
    }
}
