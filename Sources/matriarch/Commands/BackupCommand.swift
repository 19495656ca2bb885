import Config
import Control
import FoundationEssentials
import Platform
import Postgres

/// `matriarch backup create` and `matriarch backup list`.
struct BackupCommand {
    let conversation: Conversation
    let configuration: Configuration

    /// Longer than the agent lets a reading of the repository take, in nanoseconds.
    private static let listingTime: Int64 = 3600_000_000_000

    private var invocation: Invocation { conversation.invocation }

    func run() -> ExitCode { invocation.entry.id == .backupList ? list() : create() }

    private func list() -> ExitCode {
        let (json, code, complaint) = conversation.answer(to: .backupList, silence: Self.listingTime)
        guard let json, let report = try? JSONDecoder().decode(CatalogReport.self, from: Data(json)) else {
            Transcript.complain("matriarch: \(complaint ?? Conversation.unreadable)\n")
            return code == .done ? .refused : code
        }
        if invocation.wantsJSON { StandardOutput.say(json: json) }
        BackupListView(report, now: WallClock.now().seconds).lines.forEach(conversation.tell)
        return .done
    }

    private func create() -> ExitCode {
        var story = BackupStory(isTerminal: StandardOutput.isTerminal)
        var last: BackupProgress?
        let code = conversation.ask(.backupCreate, conversation.agentArguments) { answer in
            guard case .data(let json) = answer else { return }
            last = try? JSONDecoder().decode(BackupProgress.self, from: Data(json))
            guard let last, !invocation.wantsJSON else { return }
            StandardOutput.say(story.text(for: last, at: BootClock.now() / 1_000_000_000))
        }
        if code == .unreachable, last != nil {
            Transcript.complain(
                "matriarch: the primary goes on with a backup that had begun, or takes it up again: see "
                    + "`matriarch backup list` on any member\n")
        }
        guard code == .done else { return code }
        guard let last, last.stage == .done else {
            Transcript.complain("matriarch: \(Conversation.unreadable)\n")
            return .refused
        }
        if invocation.wantsJSON { StandardOutput.say(jsonOf: last) }
        return .done
    }
}
