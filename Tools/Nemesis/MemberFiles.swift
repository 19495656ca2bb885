internal import Glibc
internal import Lab
internal import Platform

/// The files that an operator keeps on each machine: the secret, a certificate for clients, and Postgres'
/// settings. `repair` puts them right, whatever was done to them.
final class MemberFiles {
    struct Certificate {
        var text: String
        var key: String
    }

    /// Each broken line has this word, by which it is found again: a rewind or a clone may copy it.
    static let brokenWord = "not_there"
    static let settingsFiles = ["postgresql.conf", "postgresql.auto.conf"]

    private let cluster: Cluster
    private let hasDisks: Bool
    /// What each member should have; nil before the first one is issued.
    private var certificate: Certificate?
    private var room: String { cluster.directory + "/shared/certificates" }

    /// Gives each node a secret file of its own, since each agent overwrites it in a rotation.
    init(_ cluster: Cluster, hasDisks: Bool) throws {
        (self.cluster, self.hasDisks) = (cluster, hasDisks)
        let secret = try Files.readText(cluster.directory + "/shared/cluster.secret")
        for node in cluster.nodes {
            try cluster.machine.write(secret, to: secretPath(node))
            try node.configure(["cluster_secret_file": secretPath(node)])
        }
        try cluster.machine.makeDirectory(room)
    }

    private func secretPath(_ node: ClusterNode) -> String { node.directory + "/cluster.secret" }

    /// A new machine gets the secret of a member.
    func provide(_ node: ClusterNode, from member: ClusterNode) throws {
        try cluster.machine.write(try Files.readText(secretPath(member)), to: secretPath(node))
        if let certificate { try install(certificate, on: node) }
    }

    func repair() throws {
        for node in cluster.nodes {
            var hasChanged = false
            if let certificate, !has(certificate, node) {
                try install(certificate, on: node)
                hasChanged = true
            }
            for path in Self.settingsFiles.map({ dataPath($0, node) }) {
                // A member that is being cloned has none.
                guard let text = try? Files.readText(path), text.contains(Self.brokenWord) else { continue }
                let lines = text.split(separator: "\n").filter { !$0.contains(Self.brokenWord) }
                try write(lines.joined(separator: "\n") + "\n", to: path, on: node)
                hasChanged = true
            }
            if hasChanged { reload(node) }
        }
    }

    /// A Postgres that does not run reads its files when it starts.
    func reload(_ node: ClusterNode) { _ = try? node.signal(SIGHUP, .postmaster) }

    /// Synced, or a loss of power would undo it.
    private func write(_ text: String, to path: String, on node: ClusterNode) throws {
        try cluster.machine.write(text, to: path)
        try Tool.run(["sync", path, node.ownVolume])
    }

    // MARK: Settings

    private func dataPath(_ name: String, _ node: ClusterNode) -> String {
        (hasDisks ? node.ownVolume + "/data" : node.dataDirectory) + "/" + name
    }

    func append(_ line: String, to name: String, of node: ClusterNode) throws {
        let path = dataPath(name, node)
        try write(try Files.readText(path) + line + "\n", to: path, on: node)
    }

    // MARK: Certificates

    /// The settings that name the certificate, which has the same path on every machine.
    var certificateSettings: [String] {
        let volume = cluster.nodes[0].volume
        return ["ssl_cert_file=\(volume)/server.crt", "ssl_key_file=\(volume)/server.key"]
    }

    /// The operator's own certificate authority.
    func authority() throws -> String {
        if !Files.exists(room + "/ca.crt") {
            try openssl("req -x509 \(Self.newKey) -days 30 -subj /CN=operator -keyout ca.key -out ca.crt")
        }
        return try Files.readText(room + "/ca.crt")
    }

    /// - Parameter days: with 0 it has expired when this returns.
    func issue(days: Int) throws -> Certificate {
        _ = try authority()
        try openssl("req \(Self.newKey) -subj /CN=db.example.com -keyout new.key -out new.csr")
        try openssl(
            "x509 -req -in new.csr -CA ca.crt -CAkey ca.key -CAcreateserial -days \(days) -out new.crt")
        if days == 0 { pause(.seconds(2)) }
        return Certificate(
            text: try Files.readText(room + "/new.crt"), key: try Files.readText(room + "/new.key"))
    }

    /// Gives every member a new certificate. Postgres takes it at its next reload.
    func renewCertificate() throws {
        let new = try issue(days: 20)
        certificate = new
        for node in cluster.nodes { try install(new, on: node) }
    }

    func install(_ certificate: Certificate, on node: ClusterNode) throws {
        try write(certificate.text, to: node.ownVolume + "/server.crt", on: node)
        try write(certificate.key, to: node.ownVolume + "/server.key", on: node)
    }

    func makeKeyUnreadable(on node: ClusterNode) throws {
        try Tool.run(["chmod", "0", node.ownVolume + "/server.key"])
    }

    private func has(_ certificate: Certificate, _ node: ClusterNode) -> Bool {
        let key = node.ownVolume + "/server.key"
        var status = stat()
        return stat(key, &status) == 0 && status.st_mode & 0o777 == 0o600
            && (try? Files.readText(key)) == certificate.key
    }

    private static let newKey = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"

    private func openssl(_ words: String) throws {
        try Tool.run(["env", "--chdir", room, "openssl"] + words.split(separator: " ").map(String.init))
    }
}
