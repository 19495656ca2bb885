import Platform

/// The parts of the agent that see to backups. None of them works on the control thread, and the node
/// waits for none (docs/internals/backup.md).
struct Backups {
    let repository: RepositoryHandler
    let keeper: BackupHandler
    let verifier: VerifyHandler
    let restorer: RestoreHandler

    init(node: any NodeView, loop: EventLoop, peers: PeerQuestions) {
        repository = RepositoryHandler(node: node, loop: loop, peers: peers)
        keeper = BackupHandler(node: node, loop: loop, peers: peers)
        verifier = VerifyHandler(node: node, loop: loop, peers: peers)
        restorer = RestoreHandler(node: node, loop: loop, peers: peers)
    }

    func submit(by request: @escaping NodeRequest) {
        (repository.request, keeper.request) = (request, request)
        (verifier.request, restorer.request) = (request, request)
    }

    /// Lets the parts that work by themselves see the node after a step.
    func follow() {
        keeper.follow()
        verifier.follow()
    }

    func stop() {
        keeper.stop()
        verifier.stop()
    }
}
