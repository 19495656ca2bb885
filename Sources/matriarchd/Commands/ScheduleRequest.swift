import Config
import Consensus
import Control
import Supervision

/// Handles the flags `--at` and `--abort` of the switchover and restart commands, which add a command to the
/// cluster's schedule or cancel one.
struct ScheduleRequest {
    /// The latest time that `--at` accepts, in seconds since 1970. It is the end of the year 9999.
    private static let latest: Int64 = 253_402_300_799

    let call: ControlCall
    let node: any NodeView

    private var arguments: Arguments { call.arguments }
    private var scheduled: [ScheduledCommand] { node.document?.scheduled ?? [] }

    func addSwitchover() {
        if let flag = [Flag.abort, .force, .dryRun].first(where: { arguments[$0] != nil }) {
            return call.fail(.usage, "--at and --\(flag) can't be used together")
        }
        let target = arguments[.to].map { MemberID($0) }
        if let document = node.document, let member = target.flatMap(document.member),
            member.region != arguments[.region] ?? document.primaryRegion
        {
            return call.fail(
                .refused, "\(member.id) is in region \(member.region): give --region \(member.region)")
        }
        add(.switchover, member: target, region: arguments[.region])
    }

    func addRestart() {
        let member = MemberID(arguments[.node] ?? node.configuration.nodeName)
        add(.restart, member: arguments[.rolling] == nil ? member : nil, region: nil)
    }

    private func add(_ kind: ScheduledCommand.Kind, member: MemberID?, region: String?) {
        guard let at = arguments[.at].flatMap({ Int64($0) }), (0...Self.latest).contains(at) else {
            return call.fail(.usage, "--at: the time is not a valid time between the years 1970 and 9999")
        }
        var command = ScheduledCommand(kind, at: at, member: member, region: region)
        if kind == .switchover, arguments[.yes] != nil { command.acceptsLoss = true }
        let isPaused = node.status().paused
        call.request(.schedule(change: .add(command: command))) { [call, command] answer in
            var answer = answer
            answer.target = member
            answer.content = [.plain("a \(command.text) is scheduled for \(command.date)")]
            if isPaused {
                answer.content.append(
                    .warning(
                        "the cluster is paused: if it is still paused at the scheduled time, the command "
                            + "will be cancelled"
                    ))
            }
            call.conclude(answer)
        }
    }

    /// Cancels the switchover that is in progress. If none is in progress, cancels the scheduled switchover.
    func abortSwitchover() {
        guard node.status().switchoverTo == nil, scheduled.contains(where: { $0.kind == .switchover }) else {
            return call.submit(.callOff)
        }
        if arguments[.dryRun] != nil {
            return call.fail(.usage, "--abort and --dry-run can't be used together")
        }
        call.submit(.schedule(change: .abort(kind: .switchover, member: nil)))
    }

    func abortRestart() {
        if arguments[.rolling] != nil,
            let other = scheduled.first(where: { $0.kind == .restart && $0.member != nil })
        {
            return call.fail(
                .refused,
                "nothing was cancelled, because a \(other.text) is scheduled, which is not a "
                    + "rolling restart. Without --rolling, `matriarch restart --abort` cancels all "
                    + "scheduled restarts; add NODE to cancel only the restart of that member")
        }
        call.submit(.schedule(change: .abort(kind: .restart, member: arguments[.node].map { MemberID($0) })))
    }
}
