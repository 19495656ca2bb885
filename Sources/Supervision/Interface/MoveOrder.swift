public import Consensus

/// What the primary has the proxies of some members do with their kept sessions. The caller answers each
/// order with `NodeEvent.proxiesAnswered`, soon after its timeout at the latest.
public struct MoveOrder: Hashable, Codable, Sendable {
    public enum Step: Hashable, Codable, Sendable {
        /// Read the sessions while their clients go on, and with `parks` give up the idle ones' servers.
        case survey(parks: Bool)
        /// Hold each session before its next transaction.
        case hold
        /// Let the held sessions go on until the next `hold`: an open transaction may wait for one of them.
        case excuse
        /// No client commits any more. So many groups of listeners are restored before any client goes on.
        case seal(groups: Int, isRestart: Bool)
    }

    /// The time that an answer gets beyond the timeout.
    public static let margin = Duration.milliseconds(500)

    public var number: UInt64
    public var epoch: Term
    public var step: Step
    public var members: [MemberID]
    public var timeout: Duration
    /// With the first order of a move: each proxy's share of the free connection slots.
    public var slots: [FreeSlots]?
}

/// What one member's proxy has found.
public struct MoveAnswer: Hashable, Sendable {
    public var member: MemberID
    /// Sessions in a transaction.
    var busy: Int
    /// Groups of held listeners.
    var groups: Int
    /// Idle sessions that a survey has not got to.
    var unread: Int

    public init(_ member: MemberID, busy: Int, groups: Int, unread: Int) {
        (self.member, self.busy, self.groups, self.unread) = (member, busy, groups, unread)
    }
}

/// How many more connections a role, a database or else the server may have. Names are bytes, as at a login.
public struct FreeSlots: Hashable, Codable, Sendable {
    public var role: [UInt8]?
    public var database: [UInt8]?
    public var count: Int

    public init(role: [UInt8]? = nil, database: [UInt8]? = nil, count: Int) {
        (self.role, self.database, self.count) = (role, database, count)
    }
}

/// What is done about the primary's clients before a planned stop.
public enum ClientStep: Hashable, Codable, Sendable {
    /// Find the free connection slots.
    case count
    /// End the sessions that are idle, while the others go on.
    case endIdle
    /// End the sessions between transactions, except for held listeners, and flush the WAL.
    case drain(Duration)
}
