import Config
import Control
import Glibc
import Platform
import Supervision

/// Writes the cluster's passwords to files for the operator, with mode 0600.
final class CredentialFiles {
    private let loop: EventLoop
    private let operatorPath: String
    private let replicationPath: String
    /// The password files that the configuration names. They belong to the operator and are used only at
    /// bootstrap. So the agent creates them if they are missing, but never overwrites them, even after a
    /// password rotation.
    private let named: (operatorFile: String?, replicationFile: String?)
    private let retryEvery: Duration
    /// The credentials that the cluster has committed, which the files should hold; nil until they are known.
    private var wanted: Credentials?
    private var stored: Credentials?
    private var isBusy = false
    private var retry: TimerID?
    /// Why the last attempt to write the files failed; nil if it succeeded.
    private(set) var writeFailure: String?

    init(_ configuration: Configuration, loop: EventLoop, retryEvery: Duration = .seconds(10)) {
        self.loop = loop
        self.retryEvery = retryEvery
        operatorPath = configuration.operatorPasswordPath
        replicationPath = configuration.stateDirectory + "/replication_password"
        named = (configuration.operatorPasswordFile, configuration.replicationPasswordFile)
    }

    func follow(_ credentials: Credentials) {
        guard credentials != wanted else { return }
        wanted = credentials
        if !isBusy { write(credentials) }
    }

    func progress(of role: RotatedRole) -> RotationProgress {
        RotationProgress(
            file: role == .operator ? operatorPath : replicationPath, isStored: stored == wanted,
            outdatedFile: role == .operator ? named.operatorFile : named.replicationFile,
            failure: writeFailure)
    }

    /// The path of a marker file that is created when the replication password changes on this node. The
    /// marker is needed because the cluster's shared state does not keep a lasting record of the rotation.
    private var rotationMark: String { replicationPath + ".rotated" }

    /// Returns whether the replication password has ever changed on this node. This function accesses the
    /// disk, so call it only while the agent starts.
    func wasReplicationRotated() -> Bool { Files.exists(rotationMark) }

    /// Writes the password files on a short-lived thread. A permanent thread would be wasted, because the
    /// files are normally written only once per run of the agent.
    private func write(_ credentials: Credentials) {
        isBusy = true
        if let timer = retry.take() { loop.cancel(timer) }
        let files = [
            (operatorPath, credentials.operatorPassword), (replicationPath, credentials.replicationPassword),
        ]
        let wanted = [
            (named.operatorFile, credentials.operatorPassword),
            (named.replicationFile, credentials.replicationPassword),
        ].compactMap { file, password in file.map { ($0, password) } }
        let work: @Sendable () -> (own: String?, named: String?) = { [replicationPath, rotationMark] in
            let before = try? Files.readText(replicationPath)
            let isRotated = before != nil && before != credentials.replicationPassword + "\n"
            let own = CredentialFiles.store((isRotated ? [(rotationMark, "")] : []) + files)
            return (own, own ?? CredentialFiles.store(wanted.filter { !Files.exists($0.0) }))
        }
        BackgroundJob("passwords", on: loop).run(work) { [weak self] result in
            let failures = result.get { ("\($0)", "\($0)") }
            if failures.own == nil { self?.stored = credentials }
            self?.finish(credentials, failures.named)
        }
    }

    private func finish(_ credentials: Credentials, _ failure: String?) {
        if let failure, failure != writeFailure {
            Log.warning("the cluster's password files can't be written: \(failure)")
        }
        writeFailure = failure
        isBusy = false
        if let wanted, wanted != credentials { return write(wanted) }
        guard failure != nil else { return }
        retry = loop.after(retryEvery) { [weak self] in
            self?.retry = nil
            self?.write(credentials)
        }
    }

    /// Writes each pair's password to its path, unless the file already has that content.
    ///
    /// - Returns: the error message if a write failed; nil otherwise.
    private static func store(_ files: [(String, String)]) -> String? {
        do {
            for (path, password) in files {
                let content = Array((password + "\n").utf8)
                if (try? Files.readAll(path, limit: 4096)) == content, chmod(path, 0o600) == 0 { continue }
                try Files.replaceDurably(path, content, mode: 0o600)
            }
            return nil
        } catch { return "\(error)" }
    }
}
