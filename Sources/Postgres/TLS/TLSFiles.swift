internal import Config
internal import Platform
internal import Supervision

/// The paths of the certificate and configuration files that the agent generates while the setting `tls` is
/// on (docs/internals/security.md). The files are in the runtime directory, so that no backup contains a
/// private key.
package struct TLSFiles {
    /// The state of the installed TLS files, which is recorded in a comment on the first line of the settings
    /// file.
    package struct State: Equatable {
        var stage: TLSStage
        /// Whether the server presents the operator's certificate, which a standby cannot verify with the
        /// agents' built-in certificate authority.
        package var isOwnCertificate: Bool
        /// The renewal period in which the server's certificate was issued, counted in units of `renewal`
        /// since 1970.
        var period: Int64

        var line: String { "# \(stage.rawValue) \(isOwnCertificate) \(period)\n" }
    }

    static let directoryName = "matriarch_tls"
    static let settingsName = "matriarch_tls.conf"
    /// The interval at which the server's certificate is reissued, in seconds.
    static let renewal: Int64 = 30 * 86_400
    /// The validity period of the server's certificate, in seconds. It is much longer than `renewal`, so that
    /// the certificate is accepted even if a clock is wrong by a year.
    package static let lifetime: Int64 = 730 * 86_400

    /// The current renewal period, by the wall clock. The certificate is reissued whenever this value differs
    /// from `State.period`, which includes the case that the clock was set back.
    static var period: Int64 { WallClock.now().seconds / renewal }

    package let directory: String

    package init(_ instance: PostgresInstance) {
        directory = "\(instance.runtimeDirectory)/\(Self.directoryName)"
    }

    /// The path of the file with the server's certificate, chain and private key. They share one file so that
    /// they are replaced atomically.
    package var server: String { directory + "/server.pem" }
    /// The path of the file with the certificate authorities that the server trusts for client certificates.
    package var trusted: String { directory + "/trusted.pem" }
    var client: String { directory + "/client.pem" }
    /// The path of the file with the certificate authorities that a standby uses to verify its upstream
    /// server.
    var roots: String { directory + "/roots.pem" }
    /// A path at which no file ever exists. Passing this path to libpq prevents libpq from using its default
    /// files in `~/.postgresql`.
    package var absent: String { directory + "/none" }
    package var settings: String { "\(directory)/\(Self.settingsName)" }
    /// The path of a marker file that is created when the TLS files change, and removed once the agent has
    /// checked that the running Postgres has loaded them.
    var unloaded: String { directory + "/unloaded" }
    /// The path of a second marker file, which exists together with `unloaded` if other members depend on
    /// Postgres loading the new files. A failed load is then an error instead of a warning.
    var awaited: String { directory + "/awaited" }

    /// The line in the agent's Postgres configuration file that includes the TLS settings. It uses
    /// `include_if_exists`, so that a backup that is restored on another machine starts without the included
    /// file.
    var includeLine: String { "include_if_exists \(settings.asSettingValue)\n" }

    /// The state that is recorded in the settings file. It is nil while the setting `tls` is off on this
    /// member.
    package var state: State? {
        let words = (try? Files.readText(settings))?.prefix { $0 != "\n" }.split(separator: " ") ?? []
        guard words.count == 4, let stage = TLSStage(rawValue: String(words[1])),
            let isOwn = Bool(String(words[2])), let period = Int64(words[3])
        else { return nil }
        return State(stage: stage, isOwnCertificate: isOwn, period: period)
    }

    /// A generated PEM file with three parts: a comment with a digest of the inputs from which the agent
    /// generated the file, the certificates and keys that the agent issued, and any additional certificate
    /// authorities. The digest shows whether the file must be generated again.
    struct PEMBundle {
        private static let border = "# End of what the agents issue.\n"

        let path: String
        private let text: String

        init(_ path: String) {
            self.path = path
            text = (try? Files.readText(path, limit: 4 << 20)) ?? ""
        }

        func isMade(from digest: String) -> Bool { text.utf8.starts(with: "# \(digest)\n".utf8) }

        func ends(with others: String) -> Bool {
            text.utf8.reversed().starts(with: (Self.border + others).utf8.reversed())
        }

        func write(digest: String, _ own: String, others: String = "") throws {
            try Files.replace(path, "# \(digest)\n" + own + Self.border + others)
        }
    }
}
