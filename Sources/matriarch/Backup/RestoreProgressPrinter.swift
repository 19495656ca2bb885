import Backup
import Control
import Platform

/// Prints the progress of a restore. On a terminal, one line is redrawn in place. Otherwise a new line is
/// printed every few seconds.
final class RestoreProgressPrinter {
    private let conversation: AgentClient
    private let redraws: Bool
    /// The first progress report of the current phase, and the time when it arrived. They are the baseline
    /// for estimating the remaining time.
    private var first: (progress: RestoreProgress, at: Instant)?
    private var nextAt = Instant.zero
    private var isLineOpen = false

    init(_ conversation: AgentClient) {
        self.conversation = conversation
        redraws = StandardOutput.isTerminal && !conversation.invocation.wantsJSON
    }

    func show(_ progress: RestoreProgress) {
        let now = BootClock.now()
        if first?.progress.phase != progress.phase { (first, nextAt) = ((progress, now), .zero) }
        guard let first, now >= nextAt else { return }
        nextAt = now + (redraws ? .milliseconds(200) : .seconds(5))
        let line = Self.line(progress, since: first.progress, seconds: (now - first.at) / .seconds(1))
        guard redraws else { return conversation.printLine(line) }
        StandardOutput.write(TerminalFormatter.control("G", "K") + TerminalFormatter.current.cut(line))
        isLineOpen = true
    }

    static func line(_ progress: RestoreProgress, since first: RestoreProgress, seconds: Double) -> String {
        let what = progress.phase == .copying ? "copying the backup" : "replaying WAL"
        let line = "\(what): \(progress.bytes.byteSize) of \(progress.totalBytes.byteSize)"
        guard progress.bytes > first.bytes, progress.totalBytes > progress.bytes else { return line }
        let left = Int(
            seconds * Double(progress.totalBytes - progress.bytes) / Double(progress.bytes - first.bytes))
        return line + ", about " + (left < 120 ? "\(left + 1) s" : "\(left / 60) min") + " left"
    }

    func tell(_ line: String) {
        end()
        conversation.printLine(line)
    }

    func end() {
        if isLineOpen { StandardOutput.write(TerminalFormatter.control("G", "K")) }
        (isLineOpen, first) = (false, nil)
    }
}
