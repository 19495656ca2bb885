internal import Platform

/// The type of a frame, which is the unit of data that agents exchange over a connection.
enum FrameKind: UInt8, Sendable {
    /// The first frame that each side sends, which identifies the sender.
    case hello = 1
    /// The sender refuses the connection, and gives the reason as text. This is the last frame that it sends.
    case refusal = 2
    /// An ordinary message between agents. The connection code does not interpret the payload.
    case message = 3
}

/// One unit of data on a connection between agents. On the wire, a frame consists of a four-byte length, a
/// version byte, a kind byte and the payload. The length counts all bytes after the length field.
struct Frame: Equatable, Sendable {
    /// The version number in hello and refusal frames. These frames must be understood before the two sides
    /// have agreed on a protocol version, so their layout never changes.
    static let greetingVersion: UInt8 = 0
    static let headerBytes = 6

    var version: UInt8
    var kind: FrameKind
    var payload: [UInt8]

    var encoded: [UInt8] {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(Frame.headerBytes + payload.count)
        bytes += UInt32(payload.count + 2).bigEndianBytes
        bytes.append(version)
        bytes.append(kind.rawValue)
        bytes.append(contentsOf: payload)
        return bytes
    }
}

/// The reason why received bytes are not a valid frame. The connection is then closed, because the bytes that
/// follow cannot be trusted either.
enum FrameError: Error, Equatable, CustomStringConvertible {
    case length(Int, atMost: Int)
    case kind(UInt8)

    var description: String {
        switch self {
        case .length(let length, let limit):
            "a message with an invalid length of \(length) bytes (allowed: 2 to \(limit))"
        case .kind(let kind):
            "a message of unknown kind \(kind) (known kinds: 1 to 3)"
        }
    }
}

/// Splits the byte stream of a connection into frames.
///
/// The decoder buffers at most one frame of the maximum length, plus the bytes of one read. It validates a
/// frame's length before it waits for the payload, so a peer cannot make the buffer grow without limit.
struct FrameDecoder {
    /// The maximum frame length that is accepted, in bytes. The limit is small until the peer's hello frame
    /// has been accepted.
    var limit: Int
    private var buffer: [UInt8] = []
    private var start = 0

    init(limit: Int) { self.limit = limit }

    var bufferedBytes: Int { buffer.count - start }

    mutating func append(_ bytes: UnsafeRawBufferPointer) {
        if start > 0 {
            buffer.removeFirst(start)
            start = 0
        }
        buffer.append(contentsOf: bytes)
    }

    /// Returns the next complete frame, or nil if more bytes are needed. After an error, the decoder MUST NOT
    /// be used again.
    mutating func next() throws(FrameError) -> Frame? {
        guard bufferedBytes >= 4 else { return nil }
        let length = Int(bigEndianBytes: buffer[start..<start + 4])
        guard length >= 2, length <= limit else { throw .length(length, atMost: limit) }
        guard bufferedBytes >= 4 + length else { return nil }
        guard let kind = FrameKind(rawValue: buffer[start + 5]) else { throw .kind(buffer[start + 5]) }
        let payload = Array(buffer[(start + Frame.headerBytes)..<(start + 4 + length)])
        let frame = Frame(version: buffer[start + 4], kind: kind, payload: payload)
        start += 4 + length
        // Free the buffer when it is empty, so that idle connections use no memory for it. There are many
        // connections, and most frames are small.
        if start == buffer.count {
            buffer = []
            start = 0
        }
        return frame
    }
}
