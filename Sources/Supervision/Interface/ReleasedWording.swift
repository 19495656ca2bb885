// The only code that reads our own sentences. It translates those of release 0.4 when they are received.

extension ReasonCode {
    /// Release 0.4 sends no codes and decides by these beginnings, so the sentences must keep them.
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

/// The JSON of all releases has a line as it is printed.
extension AnswerLine: Codable {
    private static let mark = "warning: "

    public var printed: String { isWarning ? Self.mark + text : text }

    public init(from decoder: any Decoder) throws {
        let line = try String(from: decoder)
        self = line.hasPrefix(Self.mark) ? .warning(String(line.dropFirst(Self.mark.count))) : .plain(line)
    }

    public func encode(to encoder: any Encoder) throws { try printed.encode(to: encoder) }
}
