public import Supervision

extension BackupRepository {
    /// The names of pgBackRest's options.
    public enum Name {
        public static let endpoint = "repo1-s3-endpoint"
        public static let port = "repo1-storage-port"
        public static let region = "repo1-s3-region"
        public static let uriStyle = "repo1-s3-uri-style"
        public static let key = "repo1-s3-key"
        public static let keySecret = "repo1-s3-key-secret"
        public static let cipher = "repo1-cipher-type"
        public static let passphrase = "repo1-cipher-pass"

        package static let ofCipher = [cipher, passphrase]
        public static let type = "repo1-type"
        public static let keyType = "repo1-s3-key-type"
        /// Those that pgBackRest itself refuses on a command line.
        package static let secrets = [
            key, keySecret, passphrase, "repo1-s3-token", "repo1-s3-sse-customer-key", "repo1-azure-account",
            "repo1-azure-key", "repo1-gcs-key", "repo1-sftp-private-key-passphrase",
        ]
    }

    public var isS3: Bool { location.hasPrefix("s3://") }
    /// An option may have made the path one on a server.
    public var isDirectory: Bool { !isS3 && ["posix", "cifs"].contains(self[Name.type] ?? "posix") }
    public var isEncrypted: Bool { self[Name.passphrase] != nil }

    public subscript(name: String) -> String? { (options + secrets).first { $0.name == name }?.value }

    /// The cluster's name as far as it is safe in a path, a URL and the heading of a section.
    public static func stanza(ofCluster name: String) -> String {
        let plain = name.unicodeScalars.map { scalar in
            scalar.isASCII && (Character(scalar).isLetter || Character(scalar).isNumber || scalar == "_")
                ? Character(scalar) : "-"
        }
        // pgBackRest has a section of that name.
        return name == "global" ? "global-cluster" : String(plain)
    }
}
