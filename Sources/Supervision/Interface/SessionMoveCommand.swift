public import Consensus

/// A command from the primary's agent to the proxies of some members. Before a planned stop of the primary,
/// such commands prepare the client sessions that the proxies keep open and move to the next primary.
///
/// The code that delivers the command must answer with `NodeEvent.proxiesAnswered`, at the latest shortly
/// after `timeout`.
public struct SessionMoveCommand: Hashable, Codable, Sendable {
    /// What the proxies must do with their client sessions.
    public enum Step: Hashable, Codable, Sendable {
        /// Save the state of the sessions while their clients continue to work. If `parks` is true, also
        /// close the server connections of idle sessions.
        case survey(parks: Bool)
        /// Pause each session before it starts its next transaction.
        case hold
        /// Let the paused sessions continue until the next `hold`, because an open transaction may be waiting
        /// for one of them.
        case excuse
        /// Deliver the last notifications to the sessions that use LISTEN, after all commits have ended.
        /// `groups` is the number of proxy workers that have such sessions. All of these workers restore
        /// their listening sessions before any other client continues.
        case seal(groups: Int, isRestart: Bool)
    }

    /// The extra time beyond `timeout` for which the agent waits for a proxy's answer.
    public static let margin = Duration.milliseconds(500)

    public var number: UInt64
    public var epoch: Term
    public var step: Step
    public var members: [MemberID]
    public var timeout: Duration
    /// Each proxy's share of the primary's free connection slots. It is set only in the first command of a
    /// session move.
    public var slots: [FreeConnectionSlots]?
}

/// The answer of one member's proxy to a `SessionMoveCommand`, with counts of its client sessions.
public struct SessionMoveReply: Hashable, Sendable {
    public var member: MemberID
    /// The number of sessions that are in a transaction.
    var busy: Int
    /// The number of the proxy's workers that have paused sessions which use LISTEN.
    var groups: Int
    /// The number of idle sessions whose state the step `survey` has not saved yet.
    var unread: Int

    public init(_ member: MemberID, busy: Int, groups: Int, unread: Int) {
        (self.member, self.busy, self.groups, self.unread) = (member, busy, groups, unread)
    }
}

/// How many more connections Postgres allows for a role, for a database, or for the whole server if both are
/// nil. The names are raw bytes, as in a client's startup packet.
public struct FreeConnectionSlots: Hashable, Codable, Sendable {
    public var role: [UInt8]?
    public var database: [UInt8]?
    public var count: Int

    public init(role: [UInt8]? = nil, database: [UInt8]? = nil, count: Int) {
        (self.role, self.database, self.count) = (role, database, count)
    }
}

/// A step that the agent performs on the primary's client sessions before a planned stop of Postgres.
public enum ClientDrainStep: Hashable, Codable, Sendable {
    /// Count the free connection slots of the primary.
    case count
    /// Terminate the idle sessions, while the other sessions continue.
    case endIdle
    /// Terminate each session when it is between transactions, within the given time, and then flush the WAL.
    /// Sessions that use LISTEN and that a proxy has paused are spared.
    case drain(Duration)
}
