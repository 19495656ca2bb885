public import Consensus

/// One observation that this member has run out of a resource (docs/internals/resources.md).
public struct Shortage: Hashable, Sendable {
    /// The raw values are the `part` of the alarm `resource-exhausted`, so they must not change.
    public enum Resource: String, CaseIterable, Sendable {
        case processes = "processes"
        case memory = "memory"
        case descriptors = "descriptors"
        case sharedMemory = "shared-memory"
        case ports = "ports"
        case log = "log"
        case packetSize = "packet-size"
    }

    public var resource: Resource
    /// A sentence that says what has failed and, if it is known, which limit was reached.
    public var symptom: String
    /// Whether the shortage keeps the postmaster from accepting connections. Connection attempts then get no
    /// answer, although Postgres does not hang.
    public var silencesLogins: Bool

    public init(_ resource: Resource, _ symptom: String, silencesLogins: Bool = false) {
        (self.resource, self.symptom, self.silencesLogins) = (resource, symptom, silencesLogins)
    }
}

/// An exit of one of this member's programs that nobody had requested.
public struct Crash: Hashable, Sendable {
    /// The raw values are the `part` of the alarm `restart-loop`, so they must not change.
    public enum Program: String, CaseIterable, Sendable {
        case agent = "agent"
        case guardProcess = "guard"
        case proxy = "proxy"
        case postgres = "postgres"
    }

    public var program: Program
    public var at: Instant
    /// What was observed about the cause, or nil if nothing was.
    public var cause: String?

    /// How long a crash is remembered.
    public static let window = Duration.seconds(600)
    /// The most crashes that are remembered for each program.
    public static let limit = 100

    public init(of program: Program, at: Instant, cause: String? = nil) {
        (self.program, self.at, self.cause) = (program, at, cause)
    }
}

/// The result of sending a packet of the largest size to another member. No result exists for a member that
/// small packets do not reach either.
public struct PathCheck: Hashable, Codable, Sendable {
    public var member: MemberID
    /// The size of the packet that was lost, in bytes. It is nil if the packet arrived.
    public var lostBytes: Int?
    /// The size of the largest packet that arrived, in bytes.
    public var passedBytes: Int

    /// The time between the starts of two rounds of checks. The shorter interval applies while
    /// `Node.suspectsPacketLoss` is true.
    public static let (calmInterval, closeInterval) = (Duration.seconds(5), Duration.seconds(1))

    public init(to member: MemberID, lostBytes: Int? = nil, passedBytes: Int) {
        (self.member, self.lostBytes, self.passedBytes) = (member, lostBytes, passedBytes)
    }
}
