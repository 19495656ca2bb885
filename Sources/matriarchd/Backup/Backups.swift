import Platform

/// The parts of the agent that see to backups. None of them works on the control thread, and the node
/// waits for none (docs/internals/backup.md).
struct Backups {
    let repository: RepositoryHandler
    let handler: BackupHandler
    let verifier: VerifyHandler
    let restorer: RestoreHandler

    init(node: any NodeView, loop: EventLoop, peers: PeerQuestions) {
        repository = RepositoryHandler(node: node, loop: loop, peers: peers)
        handler = BackupHandler(node: node, loop: loop, peers: peers)
        restorer = RestoreHandler(node: node, loop: loop, peers: peers)
        verifier = VerifyHandler(node: node, loop: loop, peers: peers, restorer: restorer)
    }

    /// Lets the parts that work by themselves see the node after a step.
    func follow() {
        handler.follow()
        verifier.follow()
    }

    func stop() {
        handler.stop()
        verifier.stop()
    }
}
