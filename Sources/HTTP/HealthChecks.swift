internal import Supervision

/// Evaluates one health check request, such as `/primary` or `/replica`, against the agent's latest report.
///
/// The checks have the same names and meanings as in Patroni, but some are stricter.
struct HealthCheck {
    let report: AgentStateSnapshot
    let request: HTTPRequest

    /// Whether this node is the primary and a write would succeed right now.
    var isWritable: Bool { report.isWritable(at: request.now) }
    /// Whether the agent is responsive, regardless of the state of Postgres.
    var isAlive: Bool { report.isValid(at: request.now) }
    var isRunning: Bool { isAlive && report.isRunning }

    var isStandbyLeader: Bool {
        isRunning && report.role == .replica && report.status.source != nil
            && report.status.leader == report.status.node
    }

    /// Whether this node is a standby that may serve reads, and matches the request's filters on tags,
    /// replication state and lag.
    var isReplica: Bool {
        guard isRunning, report.role == .replica, !report.isTakingOver, !report.yieldsReads,
            !report.tags.contains("noloadbalance"), hasTags
        else { return false }
        if let wanted = request["replication_state"], wanted != report.replicationState { return false }
        return request["lag"].map { isWithin($0, report.lagBytes) } ?? true
    }

    /// Whether this node is a streaming synchronous standby. Streaming is required because a standby that has
    /// stopped streaming may have been removed from the synchronous standbys since the last heartbeat it
    /// received.
    var isCounted: Bool { isReplica && isStreaming && report.copy != .uncounted }
    /// Whether this node is a standby that every commit waits for, so that it has all acknowledged commits.
    var isSynchronous: Bool { isReplica && isStreaming && report.copy == .required }
    var isAsynchronous: Bool { isReplica && report.copy == .uncounted }

    var isReady: Bool {
        if isWritable { return true }
        guard isRunning, report.role == .replica, isStreaming, !report.yieldsReads else { return false }
        let lag = request["mode"] == "write" ? report.receivedLagBytes : report.lagBytes
        return isWithin(request["lag"] ?? String(report.readyLagBytes), lag)
    }

    private var isStreaming: Bool { report.replicationState == "streaming" }

    /// Returns whether `lag` is at most the size given in `text`. Returns false if `text` cannot be parsed or
    /// the lag is unknown.
    private func isWithin(_ text: String, _ lag: UInt64?) -> Bool {
        guard let limit = Self.bytes(text), let lag else { return false }
        return lag <= limit
    }

    /// Whether this node has all the tags that the request requires with `tag_NAME=VALUE` arguments. A node's
    /// tag without a value counts as having the value `true`.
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

    /// Parses a size with the units of postgresql.conf, such as "1048576", "16MB" or "1 GB", into bytes.
    /// Returns nil if the text is not a valid size.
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
