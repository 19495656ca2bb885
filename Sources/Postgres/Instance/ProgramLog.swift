internal import Config
internal import Platform

/// Reports the failure of a Postgres program, such as initdb, to the operator. The error message gets a short
/// excerpt of the program's output, and a log file gets the rest.
extension PostgresInstance {
    private static let mostLogBytes = 1 << 20

    /// Returns the last four lines of `text` as a single line, preceded by the first error line if that error
    /// appears earlier. The values of secret settings are hidden.
    package static func errorLines(_ text: String) -> String {
        let lines = text.split(whereSeparator: \.isNewline)
        let first = lines.dropLast(4).first { line in
            ["FATAL: ", "PANIC: ", "ERROR: ", "error: "].contains { line.contains($0) }
        }
        return ((first.map { [$0] } ?? []) + lines.suffix(4)).map { SecretSettings.hidden(in: $0) }
            .joined(separator: " | ")
    }

    /// Returns the path of the file that keeps the output of the last failed run of `program`. Returns nil if
    /// `logDirectory` is not set.
    func logFile(of program: String) -> String? { logDirectory.map { "\($0)/\(program).log" } }

    /// Saves the output `text` of `program` in the program's log file. Only the last megabyte is kept.
    ///
    /// - Returns: A suffix for the error message that names the log file, or that says why saving failed. It
    ///   is empty if `logDirectory` is not set.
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
