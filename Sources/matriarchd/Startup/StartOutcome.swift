/// How the start of an agent ended. It is logged as the field `agent_start`, which the Ansible role reads
/// after it has sent SIGUSR2, so the field's name and values must not change.
enum StartOutcome: String {
    case done
    /// The agent was asked to re-execute itself but could not, so the old process keeps running.
    case refused
    case failed

    var field: (String, String) { ("agent_start", rawValue) }
}
