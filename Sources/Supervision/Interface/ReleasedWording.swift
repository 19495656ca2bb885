// This file provides compatibility with release 0.4, which sends reasons and warnings as plain sentences
// without codes. It is the only code that parses the wording of Matriarch's own messages.

extension ReasonCode {
    /// The beginnings of the messages that release 0.4 recognizes, each with its code. That release sends no
    /// codes and makes decisions by these prefixes, so the messages must keep them.
    private static let beginnings: [(text: String, code: ReasonCode)] = [
        ("no cluster yet", .temporary), ("not a member", .temporary), ("the cluster knows it at", .temporary),
        ("the guard does not answer", .temporary), ("a rewind of its data was interrupted", .temporary),
        ("it has no valid data yet", .temporary), ("it has not finished ", .temporary),
        ("it has not caught up with the primary yet", .temporary), ("it has just started", .bootWait),
        ("its replay is ", .keptBehind), ("the cluster is released", .released),
    ]

    public init(released text: String) {
        self = Self.beginnings.first { text.hasPrefix($0.text) }?.code ?? .other
    }
}

/// In JSON, every release encodes an answer line as the string that is printed. A warning is recognized by
/// its prefix.
extension CommandOutputLine: Codable {
    private static let mark = "warning: "

    public var printed: String { isWarning ? Self.mark + text : text }

    public init(from decoder: any Decoder) throws {
        let line = try String(from: decoder)
        self = line.hasPrefix(Self.mark) ? .warning(String(line.dropFirst(Self.mark.count))) : .plain(line)
    }

    public func encode(to encoder: any Encoder) throws { try printed.encode(to: encoder) }
}
