/// A machine-readable code that accompanies a human-readable reason. Code decides by this value, and never by
/// the wording of the reason (docs/internals/compatibility.md: Reasons).
public enum ReasonCode: String, Codable, Sendable {
    /// Any reason that needs no special handling. An unknown code from a later release is also decoded as
    /// `other`.
    case other = "other"
    /// The obstacle will go away without any action by an operator.
    case temporary = "temporary"
    case bootWait = "bootWait"
    /// An operator has deliberately paused or delayed the member's WAL replay.
    case keptBehind = "keptBehind"
    case released = "released"

    public init(from decoder: any Decoder) throws {
        self = Self(rawValue: try String(from: decoder)) ?? .other
    }

    var isTemporary: Bool { self == .temporary || self == .bootWait }
}

/// A human-readable reason together with its `ReasonCode`. A string literal gives a reason with the code
/// `other`.
struct CodedReason: ExpressibleByStringInterpolation {
    let code: ReasonCode
    let text: String

    init(_ code: ReasonCode, _ text: String) { (self.code, self.text) = (code, text) }
    init(stringLiteral text: String) { self.init(.other, text) }
}

/// One line of the answer to an operator's command (`CommandAnswer`), which is either plain text or a
/// warning.
public struct CommandOutputLine: Hashable, Sendable {
    public let text: String
    public let isWarning: Bool

    public static func plain(_ text: String) -> Self { Self(text: text, isWarning: false) }
    public static func warning(_ text: String) -> Self { Self(text: text, isWarning: true) }
}

/// In JSON, an answer line is the string that is printed. A warning is recognized by its prefix.
extension CommandOutputLine: Codable {
    private static let mark = "warning: "

    public var printed: String { isWarning ? Self.mark + text : text }

    public init(from decoder: any Decoder) throws {
        let line = try String(from: decoder)
        self = line.hasPrefix(Self.mark) ? .warning(String(line.dropFirst(Self.mark.count))) : .plain(line)
    }

    public func encode(to encoder: any Encoder) throws { try printed.encode(to: encoder) }
}
