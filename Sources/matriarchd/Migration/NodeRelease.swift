import Config
import Consensus
import Glibc
import Migration
import Platform
import Postgres
import Supervision

/// Releases this node from Matriarch's control. The release terminates the guard and the proxy, converts the
/// data directory for use with plain Postgres, and renames the agent's state files.
///
/// The caller must hold the lock of the state directory. Each step can safely be repeated after a crash.
struct NodeRelease {
    let configuration: Configuration

    private var instance: PostgresInstance { configuration.postgresInstance }

    /// How long to wait for the guard to exit. The guard takes up to a minute to stop a Postgres that is
    /// still running.
    private static let guardTimeout = Duration.seconds(75)
    private static let proxyTimeout = Duration.seconds(3)

    /// Returns what the conversion to plain Postgres needs to know about this member, or nil if the node has
    /// no data.
    func member(of document: ClusterDocument) -> ReleasedMember? {
        guard configuration.nodeKind == .data, instance.hasData else { return nil }
        var member = ReleasedMember(
            configuration.nodeName, of: document, instance: instance, proxyPort: configuration.proxyPort)
        member.proxySocketDirectory = configuration.proxySocketDirectory
        member.mayShareMachine = configuration.mayShareMachine
        if let certificate = configuration.tlsCertificateFile, let key = configuration.tlsKeyFile,
            let authorities = configuration.tlsCAFile
        {
            member.certificateFiles = .init(certificate: certificate, key: key, authorities: authorities)
        }
        return member
    }

    /// Begins the release by writing the marker file (`ReleaseMarkerFile`). From then on the node counts as
    /// released, even if a later step fails.
    func begin(_ document: ClusterDocument) throws {
        try instance.forgetRelease()
        let kept = try member(of: document).map { try DataDirectoryRelease($0).unusedSavedFilesDirectory }
        try ReleaseMarkerFile(document: document, kept: kept).write(configuration)
    }

    /// Performs the remaining steps of a release that `begin` has started.
    ///
    /// - Returns: lines for the operator, with notes and the commands to run next.
    func finish() throws -> [String] {
        guard var mark = try ReleaseMarkerFile.read(configuration) else {
            return try ["\(configuration.nodeName) is released"] + instance.releaseNotes()
        }
        if let document = mark.document {
            try endSidecars()
            mark = ReleaseMarkerFile(lines: try makePlain(document, keepingIn: mark.kept))
            try mark.write(configuration)
        }
        try setStateAside()
        return mark.lines ?? []
    }

    private func makePlain(_ document: ClusterDocument, keepingIn kept: String?) throws -> [String] {
        let (name, disable) = (configuration.nodeName, "  systemctl disable matriarchd")
        guard let kept else {
            return ["\(name) is released; it has no data", "On this machine, run:", disable]
        }
        guard let member = member(of: document) else {
            throw StartError(
                "data_directory = '\(instance.dataDirectory)' is empty: move this node's data back into "
                    + "that directory"
            )
        }
        let notes = try DataDirectoryRelease(member).run(keepingIn: kept)
        let words = [
            instance.binDirectory + "/pg_ctl", instance.dataDirectory, instance.dataDirectory + ".log",
        ]
        .map(\.shellWord)
        let start = "  runuser -u \(CurrentUser.name) -- \(words[0]) -D \(words[1]) -l \(words[2]) start"
        let passwords =
            "The passwords of \(document.credentials.operatorRole) and "
            + "\(document.credentials.replicationRole) are in \(configuration.stateDirectory)"
        return [
            "\(name) is released from Matriarch's control. There is no automatic failover any more. "
                + "Its Postgres is now configured as \(member.role)"
        ]
            + (notes + [passwords]).map { "- \($0)" }
            + [
                "On each machine, run these commands (on a witness, only the first), or hand "
                    + "Postgres over to another manager such as Patroni:",
                disable, start,
            ]
    }

    /// Renames the state files to `*.released`, because `matriarch adopt` accepts only a node that has no
    /// state files.
    private func setStateAside() throws {
        let promise = configuration.runtimeDirectory + "/promise.json"
        if Files.exists(promise) { try Files.removeDurably(promise) }
        for slot in configuration.stateSlots {
            try Files.move(slot, to: slot + ".released")
            try Files.syncDirectory(configuration.stateDirectory)
        }
    }

    // MARK: guard and proxy

    var guardProcess: ProcessTable.Entry? {
        Self.listener(GuardLaunchCommand.socketPath(runtimeDirectory: configuration.runtimeDirectory))
    }

    /// Terminates the proxy and the guard. systemd restarts both, but they then find the release's marker
    /// file and exit permanently.
    private func endSidecars() throws {
        let proxy = Self.listener(configuration.runtimeDirectory + "/proxy.sock")
        for (entry, timeout) in [(proxy, Self.proxyTimeout), (guardProcess, Self.guardTimeout)] {
            guard let entry, let process = try ProcessHandle(entry) else { continue }
            for signal in [SIGTERM, SIGKILL] where !process.hasEnded {
                try process.signal(signal)
                _ = process.waitUntilGone(until: .after(timeout))
            }
        }
    }

    private static func listener(_ path: String) -> ProcessTable.Entry? {
        Sockets.listener(at: path).flatMap(ProcessTable.entry)
    }

    // MARK: afterwards

    /// The error message of an agent that refuses to start on a released node. It says how to put the node
    /// under Matriarch's control again.
    var refusal: String {
        let mark = ReleaseMarkerFile.path(configuration)
        let data = instance.dataDirectory.shellWord
        let way =
            instance.hasData
            ? "run `matriarch adopt --stop \(data)`, on the primary first"
            : "adopt the data where it is now (`matriarch adopt`), or delete \(mark) to start without data"
        return "this node was released, so matriarchd no longer manages its Postgres: run `systemctl "
            + "disable matriarchd`. To use Matriarch again, \(way)"
    }

    /// Removes the marker files of an earlier release, if the data directory has been adopted again.
    func forget() throws {
        guard configuration.stateSlots.isEmpty, instance.hasAdoptedData else { return }
        try instance.forgetRelease()
        let mark = ReleaseMarkerFile.path(configuration)
        if Files.exists(mark) { try Files.removeDurably(mark) }
    }
}
