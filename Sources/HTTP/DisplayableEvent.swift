public import Supervision

/// An entry of the cluster's event history, as `/events` and the status page display it. The agent's own
/// event type conforms to this protocol.
public protocol DisplayableEvent: Encodable, Sendable {
    /// The time of the event, in ISO 8601 format.
    var time: String { get }
    /// The name of the node that recorded the event.
    var node: String { get }
    /// The kind of the event. It is one of `EventKind.allRawValues`, or a kind that only a newer agent knows.
    var kind: String { get }
    var level: String { get }
    var text: String { get }
    var phases: [EventRecord.Phase] { get }
}
