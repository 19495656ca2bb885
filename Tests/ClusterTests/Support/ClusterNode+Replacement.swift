import Glibc
import Lab

extension ClusterNode {
    /// Sends SIGUSR2, and waits until another agent runs or this one has refused.
    ///
    /// - Returns: the lines of the refusal; none when the agent was replaced.
    func askForReplacement() throws -> [Substring] {
        let before = log().split(separator: "\n").count
        var lines: [Substring] = []
        try signalAgent(SIGUSR2)
        try until("\(name) is replaced, or refuses", within: Arena.timeout) {
            if let exit = agentGaveUp { throw LabError("\(name)'s agent has ended: \(exit)\n\(logTail())") }
            lines = Array(log().split(separator: "\n").dropFirst(before))
            return lines.contains { $0.contains(" runs node=") || $0.contains("running agent continues") }
        }
        return lines.filter { $0.contains("SIGUSR2:") }
    }
}
