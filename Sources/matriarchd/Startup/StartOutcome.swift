/// How the start of an agent ended. It is logged as the field `agent_start`, which the Ansible role reads
/// after it has sent SIGUSR2, so the field's name and values must not change.
enum StartOutcome: String {
    case done
    /// The running agent was not replaced, and continues.
    case refused
    case failed

    var field: (String, String) { ("agent_start", rawValue) }
}
