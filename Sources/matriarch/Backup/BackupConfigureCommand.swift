import Backup
import Config
import Control
import Platform
import Supervision

/// Implements `matriarch backup configure`.
struct BackupConfigureCommand: Subcommand {
    private typealias Problem = RepositoryArguments.BackupArgumentError

    /// How long the command waits for the next line of output from the agent. The agent has a timeout for
    /// each step of its work, and this value exceeds the sum of the timeouts between any two lines.
    private static let silence = Duration.seconds(400)
    private static let mostDays = 3650

    let conversation: AgentClient

    func run() -> ExitCode {
        let calls: [Arguments]
        do {
            calls = try self.calls()
        } catch {
            warn("\(error)")
            return (error as? Problem)?.code ?? .refused
        }
        if invocation.has(.off), !invocation.has(.yes), !invocation.has(.dryRun) {
            let question =
                "This turns backups off. Data written from now on can't be restored, and the agents "
                + "discard their credentials for the repository.\n"
            guard AgentClient.confirm(question) else { return .refused }
        }
        var (lines, isChanged): ([String], Bool) = ([], false)
        for (index, arguments) in calls.enumerated() {
            let reply = conversation.ask(
                nil, arguments, as: BackupConfigureReply.self, silence: Self.silence,
                onLine: conversation.printLine)
            guard var answer = reply.value else {
                lines.forEach(conversation.printLine)
                return reply.failed()
            }
            lines += answer.lines.filter { !lines.contains($0) }
            isChanged = isChanged || answer.changed == true
            if isChanged { answer.changed = true }
            guard index == calls.count - 1 else { continue }
            if invocation.wantsJSON { StandardOutput.write(jsonOf: answer) }
            (Self.lines(answer) + lines).forEach(conversation.printLine)
        }
        return .done
    }

    // MARK: Parsing the flags

    /// Returns the arguments of each request to send to the agent. The agent changes only one repository per
    /// request, so configuring both repositories takes two requests.
    private func calls() throws -> [Arguments] {
        let common = invocation.arguments.filter { [Flag.off, .dryRun, .yes].contains($0.key) }
        var (request, second) = (try request(), invocation[.secondRepository])
        if second != nil, second != "off" {
            var change = request.repository
            change.location = try RepositoryArguments(invocation: invocation).location(.secondRepository)
            if request.repository.location == nil {
                request.repository = RepositoryChange()
            } else if request.repository.location?.hasPrefix("s3://") == true {
                if second?.hasPrefix("s3://") == false { change = change.withoutS3Flags }
            } else if second?.hasPrefix("s3://") == true {
                request.repository = request.repository.withoutS3Flags
            }
            second = try JSON.text(of: change)
        }
        let payloads = [
            (Flag.repository, request.isEmpty ? nil : try JSON.text(of: request)),
            (.secondRepository, second),
        ]
        let calls = payloads.compactMap { flag, payload in payload.map { common.merging([flag: $0]) { $1 } } }
        if !calls.isEmpty, invocation.has(.off) {
            throw Problem(description: "--off can't be combined with other backup settings")
        }
        return calls.isEmpty ? [common] : calls
    }

    private func request() throws(Problem) -> BackupConfigureRequest {
        var request = BackupConfigureRequest()
        request.fullSeconds = try seconds(.fullEvery, example: "7d")
        request.differentialSeconds = try seconds(.diffEvery, example: "1d")
        request.verifySeconds = try seconds(.verifyEvery, example: "7d")
        request.archiveTimeoutSeconds = try seconds(.archiveTimeout, example: "60s", most: .seconds(86400))
        if let text = invocation[.at] {
            let time = text.wholeMatch(of: #/([01]?[0-9]|2[0-3]):([0-5][0-9])/#)
            guard time != nil || text == "any" else {
                throw Problem(
                    description: "--at \(text): must be a time in UTC such as 02:30, or the word 'any'")
            }
            request.minuteOfDay = time.map { (Int($0.1) ?? 0) * 60 + (Int($0.2) ?? 0) } ?? -1
        }
        if let text = invocation[.keep] {
            guard let days = Int(text.hasSuffix("d") ? text.dropLast() : text[...]),
                (1...Self.mostDays).contains(days)
            else {
                throw Problem(
                    description: "--keep \(text): must be a number of days, from 1 to \(Self.mostDays)")
            }
            request.retentionDays = days
        }
        request.repository = try RepositoryArguments(invocation: invocation).change()
        return request
    }

    /// Returns the duration that `flag` gives, in seconds. The result is 0 for the value `off`, and nil if
    /// the flag was not given.
    private func seconds(_ flag: Flag, example: String, most: Duration = UnitValueFormat.longest)
        throws(Problem)
        -> Int64?
    {
        guard let text = invocation[flag] else { return nil }
        if text == "off" { return 0 }
        guard let length = UnitValueFormat.parsed(text), (.seconds(1)...most).contains(length) else {
            let right = "a duration such as \(example), from 1s to \(UnitValueFormat.text(most)), or off"
            throw Problem(description: "--\(flag) \(text): must be \(right)")
        }
        return length.milliseconds / 1000
    }

    // MARK: Printing the settings

    /// Formats the backup settings in `answer`, one setting on each line. Each line is labelled with the name
    /// of the flag that changes the setting.
    private static func lines(_ answer: BackupConfigureReply) -> [String] {
        let first = answer.settings.map { rows(of: $0, flag: .repository) + rows(of: $0.schedule) } ?? []
        let second = answer.second.map { rows(of: $0, flag: .secondRepository) } ?? []
        return (first + second).compactMap { name, value in
            value.map { "  " + TextTable.padded(name, to: second.isEmpty ? 17 : 19) + $0 }
        }
    }

    private static func rows(of settings: BackupConfigureReply.Settings, flag: Flag) -> [(String, String?)] {
        [
            (flag.rawValue, "\(settings.repository) (stanza \(settings.stanza))"),
            ("passphrase", settings.encrypted ? "set" : "none: the repository is not encrypted"),
            ("s3-endpoint", settings.endpoint), ("s3-region", settings.region),
            ("s3-uri-style", settings.uriStyle), ("s3-ca-file", settings.hasOwnAuthority ? "set" : nil),
        ] + (settings.options ?? []).map { ("option", $0) }
    }

    private static func rows(of schedule: BackupSchedule) -> [(String, String?)] {
        let every = { (seconds: Int64) in seconds == 0 ? "off" : UnitValueFormat.text(.seconds(seconds)) }
        let digits = { (number: Int) in number < 10 ? "0\(number)" : "\(number)" }
        return [
            ("full-every", every(schedule.fullSeconds)), ("diff-every", every(schedule.differentialSeconds)),
            ("verify-every", every(schedule.verifySeconds)),
            ("at", schedule.minuteOfDay.map { "\(digits($0 / 60)):\(digits($0 % 60)) UTC" } ?? "any"),
            ("keep", "\(schedule.retentionDays)d"),
            ("archive-timeout", every(schedule.archiveTimeoutSeconds)),
        ]
    }
}
