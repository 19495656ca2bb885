public import Supervision

/// An event as `/events` and the page show it. The daemon's own kind of event is one.
public protocol ShownEvent: Encodable, Sendable {
    /// ISO 8601.
    var time: String { get }
    /// The node that recorded it.
    var node: String { get }
    /// The raw value of an `EventKind`, or a kind that only a newer agent knows.
    var kind: String { get }
    var level: String { get }
    var text: String { get }
    var phases: [EventRecord.Phase] { get }
}
