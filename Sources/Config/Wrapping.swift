extension String {
    /// The text in lines of at most `width`, broken at spaces. A longer word has a line of its own.
    public func wrapped(at width: Int, length: (String) -> Int = \.count) -> [String] {
        var lines: [String] = []
        var line = ""
        for word in split(separator: " ") {
            if !line.isEmpty, length(line + " " + word) > width {
                lines.append(line)
                line = ""
            }
            line += (line.isEmpty ? "" : " ") + word
        }
        return lines + [line]
    }
}
