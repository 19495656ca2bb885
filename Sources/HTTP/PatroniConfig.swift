public import Consensus
public import Supervision

/// The response to `/config`: the cluster-wide settings, under the names that Patroni's dynamic configuration
/// uses.
public struct PatroniConfig: Encodable, Sendable {
    /// The `postgresql` section of Patroni's configuration.
    private struct Postgres: Encodable {
        let parameters: [String: Value]
        let usesRewind = true
        let usesSlots = true

        enum CodingKeys: String, CodingKey {
            case parameters
            case usesRewind = "use_pg_rewind"
            case usesSlots = "use_slots"
        }
    }

    /// The value of a Postgres parameter. An integer is encoded as a JSON number, unless that would change
    /// its digits. For example, `0600` stays a string, because Postgres reads it as octal.
    private struct Value: Encodable {
        let text: String

        func encode(to encoder: any Encoder) throws {
            guard let number = Int(text), String(number) == text else { return try text.encode(to: encoder) }
            try number.encode(to: encoder)
        }
    }

    private let ttl: Int64
    private let loopWait: Int64
    private let retryTimeout: Int64
    private let maximumLagOnFailover: UInt64
    private let isSynchronous: Bool
    private let isStrict: Bool
    private let pause: Bool
    private let postgresql: Postgres

    private enum CodingKeys: String, CodingKey {
        case ttl, pause, postgresql
        case loopWait = "loop_wait"
        case retryTimeout = "retry_timeout"
        case maximumLagOnFailover = "maximum_lag_on_failover"
        case isSynchronous = "synchronous_mode"
        case isStrict = "synchronous_mode_strict"
    }

    /// Translates Matriarch's settings to their Patroni equivalents.
    ///
    /// - Parameter parameters: The Postgres parameters to show. They must be safe for anybody to read.
    public init(
        timings: Timings, mode: SyncQuorum.Mode, maximumLagOnFailover: UInt64, isPaused: Bool,
        parameters: [PostgresSetting]
    ) {
        // Patroni's times are whole seconds and never 0, so each time is rounded, to at least 1.
        func seconds(_ length: Duration) -> Int64 { max(1, (length.milliseconds + 500) / 1000) }
        ttl = seconds(timings.lease)
        loopWait = seconds(timings.heartbeat)
        retryTimeout = seconds(timings.roundTripBudget)
        self.maximumLagOnFailover = maximumLagOnFailover
        isSynchronous = mode == .quorum || mode == .quorumStrict
        isStrict = mode == .quorumStrict
        pause = isPaused
        postgresql = Postgres(
            parameters: Dictionary(parameters.map { ($0.name, Value(text: $0.value)) }) { $1 })
    }
}
