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
    /// The password files that the configuration names. They are written only if they do not exist, also
    /// after a rotation: they are the operator's, and count only at bootstrap.
    private let named: (operatorFile: String?, replicationFile: String?)
    private let retryEvery: Duration
    /// The credentials of the committed document.
    private var wanted: Credentials?
    private var stored: Credentials?
    private var isBusy = false
    private var retry: TimerID?
    /// Why the last attempt failed.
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

    /// This file exists once the replication password has changed on this node. The document forgets that.
    private var rotationMark: String { replicationPath + ".rotated" }

    /// Reads the disk, so it is for the start of the agent.
    func wasReplicationRotated() -> Bool { Files.exists(rotationMark) }

    /// Writes the files on a short-lived thread, since that is normally needed once per run of the agent.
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

    /// - Returns: why that failed.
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
