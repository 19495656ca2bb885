import Control
import Platform
import Supervision
import Synchronization

/// What this run has printed, so that with `--json` a failure can end with one JSON object on stdout.
enum Transcript {
    private struct State {
        var hasJSON = false
        var errors: [String] = []
    }

    /// `status --watch` may complain for days.
    private static let errorLimit = 50
    private static let state = Mutex(State())

    /// Prints to stderr. Text that begins with a program's name is an error, and is kept for `failure`.
    static func complain(_ text: String) {
        StandardOutput.complain(text)
        guard text.starts(with: #/matriarchd?: /#) else { return }
        let lines = text.split(separator: "\n").map { String($0.trimmingPrefix(#/matriarchd?: /#)) }
        state.withLock { $0.errors = ($0.errors + lines).suffix(errorLimit) }
    }

    static func noteJSON() { state.withLock { $0.hasJSON = true } }

    /// The object to print for this exit code; nil after success, and when stdout has its JSON already.
    static func failure(_ code: ExitCode) -> CommandFailure? {
        state.withLock { state in
            if code == .done || state.hasJSON { return nil }
            let reason = state.errors.isEmpty ? code.meaning : state.errors.joined(separator: "\n")
            return CommandFailure(code, reason: reason)
        }
    }
}

/// Prints why a command fails, and returns its exit code.
func fail(_ code: ExitCode, _ reason: String) -> ExitCode {
    warn(reason)
    return code
}

/// Prints an error after which the command goes on, or ends in its own way.
func warn(_ reason: String) { Transcript.complain("matriarch: \(reason)\n") }

/// What `--json` prints for a refusal or a failure: the keys of a `CommandAnswer`, and the exit code.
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
