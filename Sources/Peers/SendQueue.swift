/// Marks frames that supersede each other, such as successive heartbeats. A new frame replaces an unsent
/// frame with the same key in the send queue, because only the newest is worth sending.
public struct CoalescingKey: Hashable, Sendable {
    public let number: Int

    public init(_ number: Int) { self.number = number }
}

/// The result of submitting a frame for sending to a peer.
public enum SendOutcome: Hashable, Sendable {
    case queued
    /// The frame replaced an older frame with the same coalescing key that had not been sent yet.
    case replacedOlder
    /// The frame was queued, after older frames were dropped to make room. Only frames that have a coalescing
    /// key are dropped.
    case droppedOlder
    /// The frame was not queued. Either it exceeds the size limit, or the queue is full of frames that must
    /// not be dropped.
    case refused
    /// The frame was discarded, because no connection to the peer is open. Frames are not kept for later,
    /// since they would be out of date by the time a connection opens.
    case noLink
}

/// The frames that are waiting to be written to one peer connection. Both the number of frames and their
/// total size are limited.
struct SendQueue {
    private struct Entry {
        var frame: [UInt8]
        var key: CoalescingKey?
    }

    let maxFrames: Int
    let maxBytes: Int
    private var entries: [Entry] = []
    private(set) var bytes = 0
    private(set) var dropped: UInt64 = 0

    init(maxFrames: Int, maxBytes: Int) {
        self.maxFrames = maxFrames
        self.maxBytes = maxBytes
    }

    var count: Int { entries.count }

    mutating func push(_ frame: [UInt8], key: CoalescingKey?) -> SendOutcome {
        if let key, let place = entries.firstIndex(where: { $0.key == key }) {
            let difference = frame.count - entries[place].frame.count
            if bytes + difference <= maxBytes {
                bytes += difference
                entries[place].frame = frame
                return .replacedOlder
            }
            remove(at: place)
        }
        var droppedOlder = false
        while entries.count >= maxFrames || bytes + frame.count > maxBytes {
            guard frame.count <= maxBytes, let oldest = entries.firstIndex(where: { $0.key != nil }) else {
                dropped += 1
                return .refused
            }
            remove(at: oldest)
            droppedOlder = true
        }
        entries.append(Entry(frame: frame, key: key))
        bytes += frame.count
        return droppedOlder ? .droppedOlder : .queued
    }

    mutating func pop() -> [UInt8]? {
        guard !entries.isEmpty else { return nil }
        let frame = entries.removeFirst().frame
        bytes -= frame.count
        return frame
    }

    private mutating func remove(at place: Int) {
        bytes -= entries[place].frame.count
        entries.remove(at: place)
        dropped += 1
    }
}
