internal import FoundationEssentials
internal import Platform

/// A request on the agent's control socket: the name of a command from `CommandTable`, and the command's
/// arguments.
public struct ControlRequest: Codable, Equatable, Sendable {
    public var command: String
    public var arguments: [String: String]
    /// A field of the wire format that is meant to mark a request that another agent has forwarded. The
    /// `matriarch` program always sends false, and the agent ignores the value.
    public var forwarded: Bool

    public init(command: String, arguments: [String: String] = [:], forwarded: Bool = false) {
        self.command = command
        self.arguments = arguments
        self.forwarded = forwarded
    }
}

/// One message of the agent's reply to a request. The last message of a reply is always `exit`.
public enum ControlAnswer: Equatable, Sendable {
    /// A line of human-readable text.
    case line(String)
    /// A JSON value, as UTF-8 text.
    case data([UInt8])
    case exit(code: Int32, reason: String?)
}

/// The wire format of the control socket. Each request or reply message is one frame: a four-byte length in
/// network byte order, followed by a JSON object. Here is a request with its reply:
///
///     → {"command":"failover","arguments":{"to":"pg2"},"forwarded":false}
///     ← {"line":"NOTICE: promoting standby to primary"}
///     ← {"data":{"cluster":"main"}}
///     ← {"exit":0,"reason":null}
enum ControlFrame {
    /// The maximum size of a request, in bytes. The limit must leave room for a whole pg_hba.conf. That file
    /// is sent as JSON nested in a JSON string, where escaping can turn one byte into four.
    static let requestLimit = 256 * 1024
    static let answerLimit = 4 * 1024 * 1024
    private static let dataStart = Array(#"{"data":"#.utf8)

    private struct TextLineMessage: Codable {
        let line: String
    }
    private struct ExitCodeMessage: Codable {
        let exit: Int32
        let reason: String?
    }

    /// The result of trying to remove one frame from a receive buffer.
    enum FrameParseResult: Equatable {
        case incomplete
        case frame([UInt8])
        case tooLong(Int)
    }

    /// Removes the first complete frame from `buffer` and returns its body. The buffer is left unchanged if
    /// the frame is incomplete or longer than `limit` bytes.
    static func take(from buffer: inout [UInt8], limit: Int) -> FrameParseResult {
        guard buffer.count >= 4 else { return .incomplete }
        let length = Int(bigEndianBytes: buffer[..<4])
        if length > limit { return .tooLong(length) }
        guard buffer.count >= 4 + length else { return .incomplete }
        let frame = Array(buffer[4..<4 + length])
        buffer.removeFirst(4 + length)
        return .frame(frame)
    }

    static func framed(_ body: [UInt8]) -> [UInt8] {
        let length = UInt32(body.count)
        return [24, 16, 8, 0].map { UInt8(truncatingIfNeeded: length >> $0) } + body
    }

    // MARK: Requests

    static func encode(_ request: ControlRequest) throws -> [UInt8] {
        framed(Array(try JSONEncoder().encode(request)))
    }

    static func request(_ frame: [UInt8]) -> ControlRequest? { JSON.read(ControlRequest.self, from: frame) }

    // MARK: Answers

    /// Encodes one message of a reply as a frame. A `data` message is built by concatenating bytes, and is
    /// later recognized by its prefix, without a JSON parser. The enclosed value thus keeps its exact text,
    /// including the order of keys and the digits of numbers.
    static func encode(_ answer: ControlAnswer) -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.withoutEscapingSlashes]
        let body: [UInt8]?
        switch answer {
        case .line(let text): body = (try? encoder.encode(TextLineMessage(line: text))).map(Array.init)
        case .data(let json): body = dataStart + json + [UInt8(ascii: "}")]
        case .exit(let code, let reason):
            body = (try? encoder.encode(ExitCodeMessage(exit: code, reason: reason))).map(Array.init)
        }
        // Encoding cannot fail, because these messages contain only strings and integers.
        guard let body else {
            fatalError("internal error: a reply to a command could not be encoded as JSON")
        }
        return framed(body)
    }

    static func answer(_ frame: [UInt8]) -> ControlAnswer? {
        if frame.starts(with: dataStart), frame.last == UInt8(ascii: "}") {
            return .data(Array(frame[dataStart.count..<(frame.count - 1)]))
        }
        if let line = JSON.read(TextLineMessage.self, from: frame) { return .line(line.line) }
        return JSON.read(ExitCodeMessage.self, from: frame).map {
            ControlAnswer.exit(code: $0.exit, reason: $0.reason)
        }
    }
}
