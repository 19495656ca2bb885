import Consensus
import Control
import Platform
import Supervision

/// Submits one rotation of the cluster secret or of a password to the agent, and waits until the new value
/// has taken effect. If the Raft leader changes in the meantime, the rotation is submitted again.
struct CredentialRotation {
    /// The error with which a rotation fails, with the command's exit code.
    struct Failure: Error {
        let code: ExitCode
        /// The error message to print, or nil if the error has already been printed.
        let reason: String?

        init(_ code: ExitCode, _ reason: String?) { (self.code, self.reason) = (code, reason) }
    }

    let conversation: AgentClient
    /// The arguments that select what to rotate: the role for a password, and nothing for the cluster secret.
    let subject: Arguments

    private static let retryInterval = Duration.milliseconds(500)
    private static let timeout = Duration.seconds(60)
    /// The maximum number of times that the request is submitted. The Raft leader commits one change at a
    /// time, so a request that closely follows another change may have to be retried.
    private static let attempts = 6

    /// Sends the request as a dry run, and returns the state of the file in which this node stores the secret
    /// or password. The function throws if the agent would refuse the real rotation.
    func progress() throws(Failure) -> RotationProgress {
        let question = subject.merging([.dryRun: "true"]) { $1 }
        let reply = conversation.ask(nil, question, as: RotationProgress.self)
        guard let progress = reply.value else { throw Failure(reply.code, reply.failure) }
        return progress
    }

    func status() throws(Failure) -> StatusReport {
        var poller = StatusPoller(conversation)
        guard let status = poller.poll() else { throw Failure(poller.code, nil) }
        return status
    }

    /// Submits the new secret or password in `values`, and waits until it has taken effect and this node has
    /// written it to its file.
    ///
    /// - Parameter lack: A function that describes what the rotation is still waiting for, or returns nil if
    ///   the rotation has taken effect. It is called only with a status that already includes the rotation.
    func carryOut(_ values: Arguments, lack: (StatusReport, SecurityStatus) -> String?)
        throws(Failure) -> (StatusReport, RotationProgress)
    {
        let request = subject.merging(values) { $1 }
        var wanted = try submit(request)
        var poller = StatusPoller(conversation)
        var lacking =
            "this node does not know yet whether a majority of the voters has stored the new "
            + "secret or password"
        let outcome = try poller.wait(Self.timeout, every: .milliseconds(100)) {
            status throws(Failure) -> (StatusReport, RotationProgress)? in
            guard let status, let told = status.document, told >= wanted else { return nil }
            // The rotation is submitted again after a new Raft leader is elected. A change that only the
            // former leader had stored is lost, and the status does not reveal that loss.
            if told.term > wanted.term {
                wanted = try submitAgain(request) ?? wanted
            } else if let what = status.security.flatMap({ lack(status, $0) }) {
                lacking = what
            } else {
                let progress = try progress()
                if progress.isStored { return (status, progress) }
                lacking =
                    "this node has not yet written the new secret or password to disk"
                    + (progress.failure.map { ": \($0)" } ?? "")
            }
            return nil
        }
        if let outcome { return outcome }
        throw Failure(
            poller.timeoutExitCode,
            "the rotation did not finish within \(Self.timeout.wholeSeconds) s, but the cluster keeps "
                + "trying. Current state: \(lacking)"
        )
    }

    /// Submits the rotation, with retries while the agent replies `tryAgain`.
    ///
    /// - Returns: The version of the cluster document (the state that all agents share) that contains the
    ///   rotation.
    private func submit(_ request: Arguments) throws(Failure) -> Version {
        for attempt in 1...Self.attempts {
            let (code, accepted) = conversation.askForChange(request, willRetry: attempt < Self.attempts)
            if let version = accepted?.answer.document { return version }
            guard code == .tryAgain else { throw Failure(code == .done ? .refused : code, nil) }
            Deadline.pause(Self.retryInterval)
        }
        throw Failure(.tryAgain, nil)
    }

    /// Submits the rotation once more, after the Raft leader has changed.
    ///
    /// - Returns: The version of the cluster document that contains the rotation, or nil if the new leader
    ///   cannot accept the request yet.
    private func submitAgain(_ request: Arguments) throws(Failure) -> Version? {
        let (code, accepted) = conversation.askForChange(request, willRetry: true)
        if code == .refused { throw Failure(code, nil) }
        if accepted == nil { Deadline.pause(Self.retryInterval) }
        return accepted?.answer.document
    }
}

extension StatusReport {
    /// The names of the members that are unreachable from this node.
    var away: [String] { members.filter { !$0.reachable }.map(\.name) }

    func reachable(among names: [String]) -> [String] { names.filter { !away.contains($0) } }
}
