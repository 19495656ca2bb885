public import Supervision

/// Interprets the pgBackRest options that are stored for a backup repository.
extension BackupRepository {
    /// The names of the pgBackRest options that Matriarch reads or sets.
    public enum OptionName {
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
        /// The names of the options whose values are secret. pgBackRest itself refuses these options on a
        /// command line.
        package static let secrets = [
            key, keySecret, passphrase, "repo1-s3-token", "repo1-s3-sse-customer-key", "repo1-azure-account",
            "repo1-azure-key", "repo1-gcs-key", "repo1-sftp-private-key-passphrase",
        ]

        /// Returns the current name of a pgBackRest option, because pgBackRest still accepts all its
        /// deprecated names. The prefixes `repo-` and `repo2-` become `repo1-`, because each repository has a
        /// settings file of its own, in which it is repository 1.
        package static func present(of name: String) -> String {
            if name == "archive-queue-max" { return "archive-push-queue-max" }
            if name == "hardlink" || name.hasPrefix("retention-") { return "repo1-" + name }
            if let old = name.wholeMatch(of: #/db\d*-(path|port|socket-path)/#) { return "pg1-" + old.1 }
            if let old = name.wholeMatch(of: #/(backup|db\d*)-(?:host|(?:ssh-)?(cmd|config|port|user))/#) {
                return (old.1 == "backup" ? "repo1-host" : "pg1-host") + (old.2.map { "-" + $0 } ?? "")
            }
            let storage = #/repo[12]?-(?:s3|azure)-(ca-file|ca-path|host|port|verify-ssl|verify-tls)/#
            if let old = name.wholeMatch(of: storage) {
                return "repo1-storage-" + old.1.replacing("ssl", with: "tls")
            }
            return name.replacing(#/^repo[12]?-/#, with: "repo1-")
        }
    }

    /// A copy of the repository without the options whose names begin with `retention-`. Matriarch 0.4 stored
    /// retention options under these deprecated names, and they would override the retention that is set with
    /// `--keep`.
    package var withoutRetention: BackupRepository {
        var rest = self
        rest.remove { $0.hasPrefix("retention-") }
        return rest
    }

    package mutating func remove(where isUnwanted: (String) -> Bool) {
        options.removeAll { isUnwanted($0.name) }
        secrets.removeAll { isUnwanted($0.name) }
    }

    public var isS3: Bool { location.hasPrefix("s3://") }
    /// Whether the repository is a directory in a mounted file system. A location that looks like a local
    /// path is not enough, because the option `repo1-type` can make it a path on a remote server.
    public var isDirectory: Bool { !isS3 && ["posix", "cifs"].contains(self[OptionName.type] ?? "posix") }
    public var isEncrypted: Bool { self[OptionName.passphrase] != nil }

    public subscript(name: String) -> String? { (options + secrets).first { $0.name == name }?.value }

    /// Returns the pgBackRest stanza name for a cluster. Characters other than ASCII letters, digits and `_`
    /// become `-`, so that the name is safe in a path, a URL and a section heading of the settings file.
    public static func stanza(ofCluster name: String) -> String {
        let plain = name.unicodeScalars.map { scalar in
            scalar.isASCII && (Character(scalar).isLetter || Character(scalar).isNumber || scalar == "_")
                ? Character(scalar) : "-"
        }
        // A stanza can't be called `global`, because pgBackRest's settings file uses that name for its global
        // section.
        return name == "global" ? "global-cluster" : String(plain)
    }
}
