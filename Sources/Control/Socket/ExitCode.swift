/// The exit codes of the `matriarch` program. The numbers are documented in the manual, and scripts rely on
/// them.
public enum ExitCode: Int32, CaseIterable, Sendable {
    case done = 0
    /// The command was refused or has failed. The reason is printed on stderr.
    case refused = 1
    case usage = 64
    /// The agent on this node cannot be reached.
    case unreachable = 69
    /// The cluster has no quorum, or the command did not finish in time. The user may retry the command.
    case tryAgain = 75
    case notPermitted = 77
    case configuration = 78

    public var meaning: String {
        switch self {
        case .done: "done"
        case .refused: "the command was refused or failed; the reason is on stderr"
        case .usage: "wrong usage"
        case .unreachable: "the agent is not reachable"
        case .tryAgain: "the cluster has no quorum, or the command timed out; you can try again"
        case .notPermitted: "not permitted"
        case .configuration: "wrong configuration"
        }
    }
}
