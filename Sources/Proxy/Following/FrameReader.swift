internal import Platform

typealias Bytes = UnsafeRawBufferPointer

/// Tracks the boundaries of the PostgreSQL protocol messages in one direction of a session, without buffering
/// their bodies.
struct FrameReader: Equatable, Sendable {
    /// The part of one message's body that arrived in a single read.
    struct MessageFragment {
        let type: Unicode.Scalar
        let body: Bytes
        let isFirst: Bool
        let isLast: Bool
    }

    private static let headerLength = 5

    /// The bytes of the current message's header (its type and length) that have arrived so far, packed into
    /// an integer.
    private var header: UInt64 = 0
    private var headerBytes = 0
    private var left = 0
    /// Whether a message had an invalid length, so that the boundaries of all later messages are unknown.
    private(set) var isLost = false

    init() {}

    var isBetweenMessages: Bool { headerBytes == 0 && !isLost }
    /// The type of the current message, if its header is complete but its body is not; otherwise nil.
    var unfinished: Unicode.Scalar? { headerBytes == Self.headerLength ? type : nil }
    private var type: Unicode.Scalar { Unicode.Scalar(UInt8(truncatingIfNeeded: header >> 32)) }

    /// Returns the next piece of a message in `bytes`, starting at `offset`, and advances `offset` past that
    /// piece. Returns nil when all bytes have been consumed.
    mutating func next(in bytes: Bytes, at offset: inout Int) -> MessageFragment? {
        if isLost { offset = bytes.count }
        if offset == bytes.count { return nil }
        let isFirst = headerBytes < Self.headerLength
        while headerBytes < Self.headerLength {
            if offset == bytes.count { return nil }
            header = header << 8 | UInt64(bytes[offset])
            (headerBytes, offset) = (headerBytes + 1, offset + 1)
        }
        if isFirst { left = Int(Int32(truncatingIfNeeded: header)) - 4 }
        guard left >= 0 else {
            (isLost, offset) = (true, bytes.count)
            return nil
        }
        let count = min(left, bytes.count - offset)
        let body = Bytes(rebasing: bytes[offset..<offset + count])
        (left, offset) = (left - count, offset + count)
        let piece = MessageFragment(type: type, body: body, isFirst: isFirst, isLast: left == 0)
        if left == 0 { (header, headerBytes) = (0, 0) }
        return piece
    }

    // MARK: As text

    var text: String { "\(header),\(headerBytes),\(left)" }

    init?(_ text: String?) {
        let numbers = (text ?? "").split(separator: ",").compactMap { Int($0) }
        guard numbers.count == 3, numbers[0] >= 0, (0...Self.headerLength).contains(numbers[1]) else {
            return nil
        }
        (header, headerBytes, left, isLost) = (UInt64(numbers[0]), numbers[1], numbers[2], numbers[2] < 0)
    }
}

/// A complete message of the PostgreSQL protocol: its type byte and its body.
struct ProtocolMessage: Equatable {
    let type: Unicode.Scalar
    var body: [UInt8]

    init(_ type: Unicode.Scalar, _ body: [UInt8] = []) { (self.type, self.body) = (type, body) }

    var bytes: [UInt8] { [UInt8(type.value)] + UInt32(body.count + 4).bigEndianBytes + body }

    /// Returns up to `count` zero-terminated strings from the start of the body.
    func texts(_ count: Int) -> [[UInt8]] {
        body.split(separator: 0, maxSplits: count, omittingEmptySubsequences: false).dropLast().map(
            Array.init)
    }

    /// Returns the column values of a DataRow, or the parameter values of a Bind. `start` is the offset in
    /// the body of the field that counts the values. NULL is returned as nil, and values that are cut off are
    /// left out.
    func values(from start: Int = 0) -> [[UInt8]?] {
        var (values, rest): ([[UInt8]?], ArraySlice<UInt8>) = ([], body.dropFirst(start + 2))
        let count = Int(bigEndianBytes: body.dropFirst(start).prefix(2))
        while values.count < count, rest.count >= 4 {
            let length = Int(Int32(bitPattern: UInt32(bigEndianBytes: rest.prefix(4))))
            guard length <= rest.count - 4 else { break }
            values.append(length < 0 ? nil : Array(rest.dropFirst(4).prefix(length)))
            rest = rest.dropFirst(4 + max(0, length))
        }
        return values
    }

    /// Returns the field with this code from an ErrorResponse, or an empty string if the field is missing.
    func field(_ code: Unicode.Scalar) -> String {
        let field = body.split(separator: 0).first { $0.first == UInt8(code.value) } ?? []
        return String(decoding: field.dropFirst(), as: UTF8.self)
    }

    var isFatal: Bool { type == "E" && field("V") != "ERROR" }
}

/// Assembles the pieces that a `FrameReader` returns into complete messages.
struct FrameCollector {
    private var frame = ProtocolMessage("\0")
    /// Whether the latest message was longer than the limit, and so was truncated.
    private(set) var isCut = false

    /// Adds a piece to the current message, keeping at most `limit` bytes of its body. Returns the message if
    /// this was its last piece, and nil otherwise.
    mutating func handle(_ piece: FrameReader.MessageFragment, limit: Int) -> ProtocolMessage? {
        if piece.isFirst { (frame, isCut) = (ProtocolMessage(piece.type), false) }
        let room = max(0, limit - frame.body.count)
        frame.body += Bytes(rebasing: piece.body.prefix(room))
        if piece.body.count > room { isCut = true }
        return piece.isLast ? exchange(&frame, with: ProtocolMessage("\0")) : nil
    }
}

extension [UInt8] {
    /// Creates the UTF-8 bytes of a string. The proxy compares the protocol's text as bytes, because that
    /// text is in the client's encoding and may not be valid UTF-8.
    init(_ text: String) { self.init(text.utf8) }
}
