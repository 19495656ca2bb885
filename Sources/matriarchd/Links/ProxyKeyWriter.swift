import Consensus
import Platform
import Postgres
import Supervision

/// Maintains the file of private keys and certificates (`ProxyTLSKeysFile`) that this node's proxy needs to
/// terminate TLS. The file is removed while the proxy does not terminate TLS.
final class ProxyKeyWriter {
    /// The inputs that determine the key file's content, apart from the operator's own certificate files:
    /// whether the proxy terminates TLS, and the revisions of the cluster's security settings.
    private struct KeyFileInputs: Equatable {
        let isOn: Bool
        let committed: Int?
        let accepted: Int?
    }

    /// How long replaced access rules are still taken into account. Each Postgres server reloads its rules a
    /// moment after the cluster has changed them. Until then the old rules may require a client certificate,
    /// so the proxy must pass that client's TLS through unchanged.
    private static let ruleGrace = Duration.seconds(5)

    private let node: any NodeView
    private let loop: EventLoop
    private var newest: (document: ClusterDocument, accepted: SecurityConfiguration?)?
    private var replaced: [(security: SecurityConfiguration, until: Deadline)] = []
    /// The inputs of the most recent write; nil if the file must be written even though the inputs are
    /// unchanged.
    private var written: KeyFileInputs?
    private var replacedKeys: ReplacedServerKeys = ReplacedServerKeys()
    private var isWriting = false
    private var waiting: [() -> Void] = []
    private var failure: String?
    var tell: (EventKind, EventRecord.Level, String) -> Void = { _, _, _ in }

    init(node: any NodeView, loop: EventLoop) { (self.node, self.loop) = (node, loop) }

    /// Rewrites or removes the key file if the cluster's settings have changed. The agent calls this after
    /// every event that the node handles.
    ///
    /// - Parameter accepted: the newest security settings that this node has received from the Raft leader,
    ///   whether or not they are committed.
    func follow(_ document: ClusterDocument?, accepted: SecurityConfiguration?) {
        guard let document else { return }
        if let before = newest?.document.security, before.revision != document.security?.revision {
            replaced = replaced.filter { !$0.until.isPast } + [(before, .after(Self.ruleGrace))]
        }
        newest = (document, accepted)
        writeIfOutdated()
    }

    /// Rewrites the key file, because a key that the operator supplies may have changed on disk.
    func refresh(then done: @escaping () -> Void = {}) {
        guard newest != nil, written?.isOn != false else { return done() }
        written = nil
        waiting.append(done)
        writeIfOutdated()
    }

    private func writeIfOutdated() {
        guard !isWriting, let (document, accepted) = newest else { return }
        let isOn = document.keepsSessions || document.terminatesTLS
        let wanted = KeyFileInputs(
            isOn: isOn, committed: isOn ? document.security?.revision : nil,
            accepted: isOn ? accepted?.revision : nil)
        guard wanted != written else { return }
        (written, isWriting) = (wanted, true)
        let (instance, served) = (node.configuration.postgresInstance, exchange(&waiting, with: []))
        let keys = ProxyTLSKeysFile(
            instance, document: document, accepted: accepted,
            replaced: replaced.filter { !$0.until.isPast }.map(\.security), member: node.me.name)
        BackgroundJob("session-keys", on: loop).run { [replacedKeys] () -> ReplacedServerKeys in
            if isOn { return try keys.write(keeping: replacedKeys) }
            try ProxyTLSKeysFile.remove(of: instance)
            return ReplacedServerKeys()
        } then: { [weak self] result in
            let text = result.map { _ in String?.none }.get {
                "the proxy may be unable to terminate TLS or to keep TLS sessions, because its file of "
                    + "private keys (session-keys) can't be updated: \($0)"
            }
            guard let self else { return }
            if case .success(let updated) = result { replacedKeys = updated }
            if let text, text != failure { tell(.certificate, .warning, text) }
            (failure, isWriting) = (text, false)
            for done in served { done() }
            writeIfOutdated()
        }
    }
}
