/// What programs decide by, beside a sentence for people (docs/internals/compatibility.md: Reasons).
public enum ReasonCode: String, Codable, Sendable {
    /// Nothing depends on which reason it is. A later release's codes read as this one.
    case other = "other"
    /// The obstacle ends without an operator.
    case temporary = "temporary"
    case bootWait = "bootWait"
    /// An operator has paused or delayed replay on purpose.
    case keptBehind = "keptBehind"
    case released = "released"

    public init(from decoder: any Decoder) throws {
        self = Self(rawValue: try String(from: decoder)) ?? .other
    }

    var isTemporary: Bool { self == .temporary || self == .bootWait }
}

struct Reason: ExpressibleByStringInterpolation {
    let code: ReasonCode
    let text: String

    init(_ code: ReasonCode, _ text: String) { (self.code, self.text) = (code, text) }
    init(stringLiteral text: String) { self.init(.other, text) }
}

/// One line of a `CommandAnswer`.
public struct AnswerLine: Hashable, Sendable {
    public let text: String
    public let isWarning: Bool

    public static func plain(_ text: String) -> Self { Self(text: text, isWarning: false) }
    public static func warning(_ text: String) -> Self { Self(text: text, isWarning: true) }
}
