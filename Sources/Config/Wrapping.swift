extension String {
    /// Breaks the text at spaces into lines that are at most `width` long, as measured by `length`. A word
    /// that is longer than `width` gets a line of its own.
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
