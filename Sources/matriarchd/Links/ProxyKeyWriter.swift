import Consensus
import Platform
import Postgres
import Supervision

/// Keeps the file of `SessionKeys` up to date while this node's proxy terminates TLS, and removes it
/// otherwise.
final class ProxyKeyWriter {
    /// What the file depends on, besides the operator's own files.
    private struct Version: Equatable {
        let isOn: Bool
        let committed: Int?
        let accepted: Int?
    }

    /// The servers reload their access rules a moment after the cluster has replaced them. Until then a
    /// client may still need its certificate, so its TLS must pass through.
    private static let ruleGrace = Duration.seconds(5)

    private let node: any NodeView
    private let loop: EventLoop
    private var newest: (document: ClusterDocument, accepted: Security?)?
    private var replaced: [(security: Security, until: Deadline)] = []
    /// This is nil when the file must be written again in any case.
    private var written: Version?
    private var isWriting = false
    private var waiting: [() -> Void] = []
    private var failure: String?
    var tell: (EventKind, EventRecord.Level, String) -> Void = { _, _, _ in }

    init(node: any NodeView, loop: EventLoop) { (self.node, self.loop) = (node, loop) }

    /// The agent calls this after every step of the node.
    ///
    /// - Parameter accepted: the security part of the newest document, committed or not.
    func follow(_ document: ClusterDocument?, accepted: Security?) {
        guard let document else { return }
        if let before = newest?.document.security, before.revision != document.security?.revision {
            replaced = replaced.filter { !$0.until.isPast } + [(before, .after(Self.ruleGrace))]
        }
        newest = (document, accepted)
        writeIfOutdated()
    }

    /// Writes the file again, because an operator's key may have changed on disk.
    func refresh(then done: @escaping () -> Void = {}) {
        guard newest != nil, written?.isOn != false else { return done() }
        written = nil
        waiting.append(done)
        writeIfOutdated()
    }

    private func writeIfOutdated() {
        guard !isWriting, let (document, accepted) = newest else { return }
        let isOn = document.keepsSessions || document.terminatesTLS
        let wanted = Version(
            isOn: isOn, committed: isOn ? document.security?.revision : nil,
            accepted: isOn ? accepted?.revision : nil)
        guard wanted != written else { return }
        (written, isWriting) = (wanted, true)
        let (instance, served) = (node.configuration.postgresInstance, exchange(&waiting, with: []))
        let keys = SessionKeys(
            instance, document: document, accepted: accepted,
            replaced: replaced.filter { !$0.until.isPast }.map(\.security), member: node.me.name)
        BackgroundJob("session-keys", on: loop).run {
            try isOn ? keys.write() : SessionKeys.remove(of: instance)
        } then: { [weak self] result in
            let text = result.map { _ in String?.none }.get {
                "the proxy may be unable to terminate TLS or to keep TLS sessions, because its file of "
                    + "private keys (session-keys) can't be updated: \($0)"
            }
            guard let self else { return }
            if let text, text != failure { tell(.certificate, .warning, text) }
            (failure, isWriting) = (text, false)
            for done in served { done() }
            writeIfOutdated()
        }
    }
}
