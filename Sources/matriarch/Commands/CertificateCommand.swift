import Config
import Control
import FoundationEssentials
import Platform

/// `matriarch certificate authority`.
struct CertificateCommand {
    let conversation: Conversation
    let configuration: Configuration

    func run() -> ExitCode {
        let (json, code, complaint) = conversation.answer(to: .certificateAuthority)
        if let complaint { Transcript.complain("matriarch: \(complaint)\n") }
        guard let json else { return code }
        guard let answer = try? JSONDecoder().decode(AuthorityAnswer.self, from: Data(json)) else {
            Transcript.complain("matriarch: the agent's answer can't be read\n")
            return .refused
        }
        if conversation.invocation.wantsJSON {
            StandardOutput.say(jsonOf: answer)
        } else {
            StandardOutput.say(answer.certificate)
        }
        if !answer.ownCertificates.isEmpty {
            let names = answer.ownCertificates.joined(separator: ", ")
            Transcript.complain("warning: Postgres on \(names) presents a certificate of another authority\n")
        }
        return .done
    }
}
