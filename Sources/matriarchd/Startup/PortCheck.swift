import Config
import Control
import Platform

/// Tests the ports of Postgres and the proxy, so that a port in use stops the node's start and not its first
/// failover.
struct PortCheck {
    /// How long an exiting Postgres or proxy may still hold its port.
    private static let timeout = Duration.seconds(3)
    private static let pollInterval = Duration.milliseconds(50)

    let configuration: Configuration

    /// - Throws: which setting, address and port, and what would be right.
    func run() throws(StartError) {
        let ports = configuration.portsToTake
        // If Postgres already runs, the agent is returning to a working node, and must not give up over the
        // proxy's port.
        guard ports.contains(where: { $0.setting == "postgres_port" }) else { return }
        for (setting, port) in ports { try require(setting, port) }
    }

    private func require(_ setting: String, _ port: Int) throws(StartError) {
        let obstacle = { configuration.obstacle(to: setting, port) }
        Deadline.poll(for: Self.timeout, every: Self.pollInterval) { obstacle()?.isInUse != true }
        if let obstacle = obstacle() { throw StartError("\(obstacle.text): \(obstacle.remedy)") }
    }
}
