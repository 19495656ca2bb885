internal import Platform

/// What the operator learns of a program that has failed: its error at once, and all it said in a file.
extension PostgresInstance {
    private static let mostLogBytes = 1 << 20

    /// The last lines, after the first error line if that is further up. Secret settings are hidden.
    package static func errorLines(_ text: String) -> String {
        let lines = text.split(whereSeparator: \.isNewline)
        let first = lines.dropLast(4).first { line in
            ["FATAL: ", "PANIC: ", "ERROR: ", "error: "].contains { line.contains($0) }
        }
        return ((first.map { [$0] } ?? []) + lines.suffix(4)).map { SecretSettings.hidden(in: $0) }
            .joined(separator: " | ")
    }

    /// Where the output of a program's last failure is kept; nil without a `logDirectory`.
    func logFile(of program: String) -> String? { logDirectory.map { "\($0)/\(program).log" } }

    /// Keeps the end of what a program said.
    ///
    /// - Returns: the words that name the file, to be added to the error.
    package func keepLog(of program: String, _ text: String) -> String {
        guard let file = logFile(of: program) else { return "" }
        do {
            try Files.makeDirectory(Files.directory(of: file))
            try Files.replaceDurably(file, Array(text.utf8.suffix(Self.mostLogBytes)))
            return " (log: \(file))"
        } catch { return " (the program's log could not be saved: \(error))" }
    }

    package func cause(ofFailed program: String, saying text: String) -> String {
        Self.errorLines(text) + keepLog(of: program, text)
    }
}
