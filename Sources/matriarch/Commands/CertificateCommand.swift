import Control
import Platform

/// Implements `matriarch certificate authority`, which prints the certificate of the cluster's built-in CA.
struct CertificateCommand: Subcommand {
    let conversation: AgentClient

    func run() -> ExitCode {
        conversation.ask(as: CACertificateReply.self).then { answer in
            if invocation.wantsJSON {
                StandardOutput.write(jsonOf: answer)
            } else {
                StandardOutput.write(answer.certificate)
            }
            if answer.ownCertificates.isEmpty { return .done }
            let names = answer.ownCertificates.joined(separator: ", ")
            CommandOutputRecorder.printToStderr(
                "warning: Postgres on \(names) uses a certificate that was not issued by this "
                    + "certificate authority\n"
            )
            return .done
        }
    }
}
