import Config
import Control
import Peers
import Platform

/// `matriarch secret create`.
struct SecretCommand {
    let invocation: Invocation
    let configuration: Configuration

    func run() -> ExitCode {
        let path = invocation["output"] ?? configuration.clusterSecretFile ?? "/etc/matriarch/cluster.secret"
        do {
            let secret = try ClusterSecret.create(path)
            if invocation.wantsJSON {
                StandardOutput.write(jsonOf: Receipt.secret(file: path, fingerprint: secret.fingerprint))
                return .done
            }
            StandardOutput.write(
                "\(path) written, fingerprint \(secret.fingerprint)\n"
                    + "Copy it to every member, mode 0600, owned by postgres, and set\n"
                    + "cluster_secret_file = '\(path)'\n")
            return .done
        } catch {
            warn("\(error)")
            if case .notPermitted = error.problem { return .notPermitted }
            return .refused
        }
    }
}
