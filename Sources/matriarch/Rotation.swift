import Consensus
import Control
import Platform
import Supervision

/// Takes one rotation through the agent, also across a change of leader.
struct Rotation {
    struct Failure: Error {
        let code: ExitCode
        /// Nil when it is printed already.
        let reason: String?

        init(_ code: ExitCode, _ reason: String?) { (self.code, self.reason) = (code, reason) }
    }

    let conversation: Conversation
    /// The arguments that say what is rotated.
    let subject: Arguments

    private static let retryInterval = Duration.milliseconds(500)
    private static let timeout = Duration.seconds(60)
    /// The leader commits one change at a time, so a request just after another may have to be repeated.
    private static let attempts = 6

    /// What this node's files hold. The agent refuses this as it would refuse the rotation.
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

    /// Submits the new values, and waits until they are in force and in this node's file.
    ///
    /// - Parameter lack: what a status that knows of the rotation still lacks; nil when it lacks nothing.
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
            // A change that only the former leader knew of is lost, and the status does not show that.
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
            poller.codeWhenLate,
            "the rotation did not finish within \(Self.timeout.wholeSeconds) s, but the cluster keeps "
                + "trying. Current state: \(lacking)"
        )
    }

    /// - Returns: the version of the document that holds the rotation.
    private func submit(_ request: Arguments) throws(Failure) -> Version {
        for attempt in 1...Self.attempts {
            let (code, accepted) = conversation.askForChange(request, willRetry: attempt < Self.attempts)
            if let version = accepted?.answer.document { return version }
            guard code == .tryAgain else { throw Failure(code == .done ? .refused : code, nil) }
            Deadline.pause(Self.retryInterval)
        }
        throw Failure(.tryAgain, nil)
    }

    /// - Returns: nil when the new leader can't take it yet.
    private func submitAgain(_ request: Arguments) throws(Failure) -> Version? {
        let (code, accepted) = conversation.askForChange(request, willRetry: true)
        if code == .refused { throw Failure(code, nil) }
        if accepted == nil { Deadline.pause(Self.retryInterval) }
        return accepted?.answer.document
    }
}

extension StatusReport {
    /// The members that this node does not hear.
    var away: [String] { members.filter { !$0.reachable }.map(\.name) }

    func reachable(among names: [String]) -> [String] { names.filter { !away.contains($0) } }
}
