import Control
import Platform
import Supervision
import Synchronization

/// Records the errors that this run of `matriarch` has printed, and whether the run has printed JSON. With
/// `--json`, the program uses this record to end a failed command with one JSON object on stdout.
enum CommandOutputRecorder {
    /// The recorded output, which a mutex protects.
    private struct State {
        var hasJSON = false
        var errors: [String] = []
    }

    /// The maximum number of error lines that are kept. A limit is needed because `status --watch` may print
    /// errors for days.
    private static let errorLimit = 101
    private static let state = Mutex(State())

    /// Prints `text` on stderr. Text that begins with `matriarch: ` or `matriarchd: ` counts as an error, and
    /// is also recorded for `failure`.
    static func printToStderr(_ text: String) {
        StandardOutput.writeToStandardError(text)
        guard text.starts(with: #/matriarchd?: /#) else { return }
        let lines = text.split(separator: "\n").map { String($0.trimmingPrefix(#/matriarchd?: /#)) }
        state.withLock { $0.errors = ($0.errors + lines).suffix(errorLimit) }
    }

    static func noteJSON() { state.withLock { $0.hasJSON = true } }

    /// Returns the JSON object to print for a command that exits with `code`. Returns nil if the command
    /// succeeded, or if it has already printed JSON on stdout.
    static func failure(_ code: ExitCode) -> CommandFailure? {
        state.withLock { state in
            if code == .done || state.hasJSON { return nil }
            let reason = state.errors.isEmpty ? code.meaning : state.errors.joined(separator: "\n")
            return CommandFailure(code, reason: reason)
        }
    }
}

/// Prints `reason` as an error on stderr, and returns `code` for the command to exit with.
func fail(_ code: ExitCode, _ reason: String) -> ExitCode {
    warn(reason)
    return code
}

/// Prints `reason` as an error on stderr. The caller either continues, or chooses the exit code itself.
func warn(_ reason: String) { CommandOutputRecorder.printToStderr("matriarch: \(reason)\n") }

/// The JSON object that `--json` prints when a command is refused or fails. It has the same keys as a
/// `CommandAnswer`, plus the exit code.
struct CommandFailure: Encodable {
    private let verdict: CommandAnswer.Verdict
    private let reason: String
    private let lines: [String] = []
    private let exitCode: Int32

    private enum CodingKeys: String, CodingKey {
        case verdict, reason, lines
        case exitCode = "exit_code"
    }

    init(_ code: ExitCode, reason: String) {
        verdict = code == .tryAgain ? .tryAgain : .refused
        self.reason = reason
        exitCode = code.rawValue
    }
}
