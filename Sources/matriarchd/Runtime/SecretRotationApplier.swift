import Consensus
import Control
import Peers
import Platform
import Supervision

/// Applies rotations of the cluster secret to the connections between agents and to this node's secret files
/// (peers: Rotation of the secret).
final class SecretRotationApplier {
    private static let retryInterval: Duration = .seconds(10)

    /// The secret from the last committed rotation, or the secret from this node's file if no rotation
    /// applies.
    private(set) var secret: ClusterSecret
    var onWarning: ((String) -> Void)?

    private let loop: EventLoop
    private let network: PeerNetwork
    private let files: SecretFiles
    /// The secret that `cluster_secret_file` held when the agent started.
    private let first: ClusterSecret
    private var followed: SecretRingInputs?
    /// The committed rotation whose secret must be written to the files. It is nil if there is none, or if an
    /// operator has given this node an unrelated secret.
    private var wanted: RotatedSecret?
    private var stored: ClusterSecret?
    /// Why `cluster_secret_file` could not be updated with the rotated secret; nil if there is no such
    /// problem.
    private var obstacle: String?
    /// Why the last attempt to store the rotated secret failed; nil if it succeeded.
    private var writeFailure: String?
    private var isBusy = false

    /// The parts of the cluster's state from which the `SecretRing` is built. The ring is the set of secrets
    /// that connections between agents may use.
    private struct SecretRingInputs: Equatable {
        var accepted: RotatedSecret?
        var committed: RotatedSecret?
        var behind: [MemberID]
        var members: [Member]
    }

    /// - Parameters:
    ///   - secret: the secret in effect, with any committed rotation applied.
    ///   - first: the secret in `cluster_secret_file`.
    init(
        secret: ClusterSecret, first: ClusterSecret, files: SecretFiles, network: PeerNetwork, loop: EventLoop
    ) {
        (self.secret, self.first) = (secret, first)
        (self.files, self.network, self.loop) = (files, network, loop)
    }

    /// The new secret, in hexadecimal, of a rotation that this node has accepted from the Raft leader but
    /// does not yet know to be committed; nil if there is no such rotation.
    var uncommitted: String? {
        guard let followed, followed.accepted?.current != followed.committed?.current else { return nil }
        return followed.accepted?.current
    }

    var progress: RotationProgress {
        RotationProgress(
            file: file, isStored: stored == secret, fingerprint: secret.fingerprint,
            outdatedFile: obstacle == nil ? nil : files.configured, failure: writeFailure ?? obstacle)
    }

    private var file: String { obstacle == nil ? files.configured : files.copy }

    /// Updates the connections and the files if the cluster's secret or its members have changed.
    ///
    /// - Parameter accepted: the newest security settings that the node has accepted from the Raft leader,
    ///   whether or not they are committed.
    func follow(_ accepted: SecurityConfiguration?, committed document: ClusterDocument?) {
        let source = SecretRingInputs(
            accepted: accepted?.secret, committed: document?.security?.secret, behind: accepted?.behind ?? [],
            members: document?.members ?? [])
        guard source != followed else { return }
        followed = source
        if let rotated = source.committed, let next = rotated.successor(of: secret) {
            if next != secret {
                Log.notice("the cluster secret was rotated", [("fingerprint", next.fingerprint)])
            }
            (secret, wanted) = (next, rotated)
            store()
        }
        useRing()
    }

    private func useRing() {
        guard let source = followed else { return }
        var ring = SecretRing(current: secret, file: file)
        ring.members = Dictionary(source.members.map { ($0.id.name, $0.instance) }) { $1 }
        if let rotated = source.accepted, let current = rotated.successor(of: secret) {
            ring.current = current
            ring.former = rotated.former.flatMap { ClusterSecret(hexadecimal: $0) }
            ring.behind = Set(source.behind.map(\.name))
            ring.retired = rotated.retired
        }
        do { try network.use(ring) } catch {
            // The agent must crash here. The node reports to the cluster that it has applied the rotation, so
            // its connections must not keep using the former secret.
            Log.error("the cluster secret can't be used for connections between agents: \(error)")
            Log.flush()
            fatalError("the cluster secret can't be used for connections between agents")
        }
    }

    // MARK: The files

    private func store() {
        guard !isBusy, stored != secret, let retired = wanted?.retired else { return }
        isBusy = true
        let (files, secret, first) = (files, secret, first)
        BackgroundJob("secret", on: loop).run({ try files.store(secret, retired: retired, first: first) }) {
            [weak self] in self?.finish(secret, $0)
        }
    }

    private func finish(_ written: ClusterSecret, _ outcome: Result<String?, any Error>) {
        switch outcome {
        case .success(let reason):
            (stored, obstacle, writeFailure, isBusy) = (written, reason, nil, false)
            if let reason {
                onWarning?(
                    "the running agent has the new secret, but the rotation could not update "
                        + "\(files.configured): \(reason). The new secret is in \(files.copy). Give "
                        + "that file to any member that you add"
                )
            }
            useRing()
            store()
        case .failure(let error):
            if writeFailure != "\(error)" { onWarning?("the rotated secret can't be written: \(error)") }
            writeFailure = "\(error)"
            loop.after(Self.retryInterval) { [weak self] in
                self?.isBusy = false
                self?.store()
            }
        }
    }
}
