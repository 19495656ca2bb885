import Config
import Control
import Platform

/// Checks that the ports of Postgres and the proxy are free. A port that is in use then fails the node's
/// start, instead of going unnoticed until the first failover.
struct PortCheck {
    /// How long to wait for an exiting Postgres or proxy to release its port.
    private static let timeout = Duration.seconds(3)
    private static let pollInterval = Duration.milliseconds(50)

    let configuration: Configuration

    /// Checks each port that Postgres or the proxy will need.
    ///
    /// - Throws: an error that names the setting, the address and the port, and says how to fix the problem.
    func run() throws(StartError) {
        let ports = configuration.portsToTake
        // `postgres_port` is missing from the list if Postgres is already running. The agent is then
        // restarting on a working node, and must not fail merely because the proxy's port is in use.
        guard ports.contains(where: { $0.setting == "postgres_port" }) else { return }
        for (setting, port) in ports { try require(setting, port) }
    }

    private func require(_ setting: String, _ port: Int) throws(StartError) {
        let obstacle = { configuration.obstacle(to: setting, port) }
        Deadline.poll(for: Self.timeout, every: Self.pollInterval) { obstacle()?.isInUse != true }
        if let obstacle = obstacle() { throw StartError("\(obstacle.text): \(obstacle.remedy)") }
    }
}
