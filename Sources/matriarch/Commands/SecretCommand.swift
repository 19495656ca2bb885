import Config
import Control
import Peers

/// Implements `matriarch secret create`, which writes a new random cluster secret to a file.
struct SecretCommand: Subcommand {
    let conversation: AgentClient
    let configuration: Configuration

    func run() -> ExitCode {
        let path = invocation[.output] ?? configuration.clusterSecretFile ?? "/etc/matriarch/cluster.secret"
        do {
            let secret = try ClusterSecret.create(path)
            let lines = [
                "\(path) written, fingerprint \(secret.fingerprint)",
                "Copy this file to every member (owner postgres, mode 0600), and set in matriarch.conf:",
                "cluster_secret_file = '\(path)'",
            ]
            return succeed(
                CommandJSONResult.secret(file: path, fingerprint: secret.fingerprint), lines: lines)
        } catch {
            warn("\(error)")
            if case .notPermitted = error.problem { return .notPermitted }
            return .refused
        }
    }
}
