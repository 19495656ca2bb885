public import Config
internal import Glibc
internal import Platform
public import Supervision

/// Determines the operating system user that matriarchd runs as, and checks that this user can read the files
/// that matriarchd needs to start. Root can read every file, so a process that runs as root switches to this
/// user's permissions for the checks.
public struct AgentUser {
    /// The ID of the agent's user. If this process does not run as root, it is the ID of the current user.
    /// Otherwise it is the owner of the node's data, or else the user `postgres`, or else 0.
    public let uid: UInt32
    private let configuration: Configuration

    public init(of configuration: Configuration) {
        self.configuration = configuration
        guard geteuid() == 0 else {
            uid = geteuid()
            return
        }
        let data = configuration.dataDirectory
        let owner = [data, configuration.stateDirectory, Files.directory(of: data)]
            .compactMap { try? Files.owner(of: $0).uid }.first { $0 != 0 }
        uid = owner ?? getpwnam("postgres")?.pointee.pw_uid ?? 0
    }

    /// Runs `work` with the permissions of the agent's user.
    public func withRights<Value>(_ work: () throws -> Value) throws -> Value {
        guard geteuid() == 0, uid != 0 else { return try work() }
        return try (ServiceUser(uid: uid) ?? ServiceUser((uid, uid))).withRights(work)
    }

    /// One alarm for each existing file that the agent needs but that its user cannot read. The list is empty
    /// if this process runs neither as root nor as the agent's user, because other users cannot test those
    /// permissions.
    public var findings: [DiagnosticFinding] {
        let owner = try? Files.owner(of: configuration.stateDirectory).uid
        guard geteuid() == 0 || owner == geteuid() else { return [] }
        return files.compactMap { what, path in
            guard let reason = obstacle(toReading: path) else { return nil }
            let name = getpwuid(uid).map { String(cString: $0.pointee.pw_name) } ?? "\(uid)"
            return DiagnosticFinding(
                .alarm, "files",
                "the agent would not start: user \(name) can't read \(what) '\(path)': \(reason)",
                remedy: "if other services use the file, give Matriarch a copy that user \(name) owns. "
                    + "Otherwise run `chown \(name) \(path.shellQuoted)`, and give that user access to "
                    + "the file's parent directories")
        }
    }

    /// The existing files that matriarchd reads when it starts, each with a label for messages.
    public var files: [(what: String, path: String)] {
        let standard = ConfigurationSources.standardPath
        let isStandard = Setting.all.contains {
            if case .file(standard, _) = configuration.origin(of: $0.key) { true } else { false }
        }
        let named: [(String, String?)] = [
            ("its settings", isStandard ? standard : nil),
            ("cluster_secret_file", configuration.clusterSecretPath),
            ("tls_certificate_file", configuration.tlsCertificateFile),
            ("tls_key_file", configuration.tlsKeyFile), ("tls_ca_file", configuration.tlsCAFile),
            ("tls_ca_key_file", configuration.tlsCAKeyFile),
            ("operator_password_file", configuration.operatorPasswordFile),
            ("replication_password_file", configuration.replicationPasswordFile),
        ]
        return named.compactMap { what, path in
            path.flatMap { Files.exists($0) ? (what: what, path: $0) : nil }
        }
    }

    private func obstacle(toReading path: String) -> String? {
        do {
            try withRights {
                _ = close(try system("open", path) { open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK) })
            }
            return nil
        } catch { return (error as? SystemError)?.reason ?? "\(error)" }
    }
}
