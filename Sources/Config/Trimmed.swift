extension StringProtocol {
    /// The string without leading and trailing whitespace.
    public var trimmed: String {
        String(drop(while: \.isWhitespace).reversed().drop(while: \.isWhitespace).reversed())
    }
}
