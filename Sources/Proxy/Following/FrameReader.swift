internal import Platform

typealias Bytes = UnsafeRawBufferPointer

/// Follows the boundaries of the messages in one direction of a session, and keeps none of their bytes.
struct FrameReader: Equatable, Sendable {
    /// The part of a message's body that came with one read.
    struct Piece {
        let type: Unicode.Scalar
        let body: Bytes
        let isFirst: Bool
        let isLast: Bool
    }

    private static let headerLength = 5

    /// The type and the length, as far as they have come.
    private var header: UInt64 = 0
    private var headerBytes = 0
    private var left = 0
    /// A length was impossible, so no boundary is known any more.
    private(set) var isLost = false

    init() {}

    var isBetweenMessages: Bool { headerBytes == 0 && !isLost }
    /// The type of the message whose body is not complete.
    var unfinished: Unicode.Scalar? { headerBytes == Self.headerLength ? type : nil }
    private var type: Unicode.Scalar { Unicode.Scalar(UInt8(truncatingIfNeeded: header >> 32)) }

    /// - Returns: nil when all bytes are used.
    mutating func next(in bytes: Bytes, at offset: inout Int) -> Piece? {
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
        let piece = Piece(type: type, body: body, isFirst: isFirst, isLast: left == 0)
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

/// A whole message of the protocol.
struct Frame: Equatable {
    let type: Unicode.Scalar
    var body: [UInt8]

    init(_ type: Unicode.Scalar, _ body: [UInt8] = []) { (self.type, self.body) = (type, body) }

    var bytes: [UInt8] { [UInt8(type.value)] + UInt32(body.count + 4).bigEndianBytes + body }

    /// The texts at the start of the body, each ended by a zero byte.
    func texts(_ count: Int) -> [[UInt8]] {
        body.split(separator: 0, maxSplits: count, omittingEmptySubsequences: false).dropLast().map(
            Array.init)
    }

    /// The values of a DataRow, or the parameters of a Bind, from their count on. Those that the body has
    /// only in part are left out.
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

    /// A field of an ErrorResponse.
    func field(_ code: Unicode.Scalar) -> String {
        let field = body.split(separator: 0).first { $0.first == UInt8(code.value) } ?? []
        return String(decoding: field.dropFirst(), as: UTF8.self)
    }

    var isFatal: Bool { type == "E" && field("V") != "ERROR" }
}

/// Puts pieces together.
struct FrameCollector {
    private var frame = Frame("\0")
    /// The last message had more than its limit, and was cut off there.
    private(set) var isCut = false

    /// - Returns: the message, with its last piece.
    mutating func take(_ piece: FrameReader.Piece, limit: Int) -> Frame? {
        if piece.isFirst { (frame, isCut) = (Frame(piece.type), false) }
        let room = max(0, limit - frame.body.count)
        frame.body += Bytes(rebasing: piece.body.prefix(room))
        if piece.body.count > room { isCut = true }
        return piece.isLast ? exchange(&frame, with: Frame("\0")) : nil
    }
}

extension [UInt8] {
    /// Text of the protocol stays in bytes, since it has the client's encoding.
    init(_ text: String) { self.init(text.utf8) }
}
