internal import Platform
internal import Supervision

/// The files of the setting `tls`. They lie in the runtime directory, so no backup holds a key
/// (docs/internals/security.md).
package struct TLSFiles {
    /// What the first line of the settings file records.
    package struct State: Equatable {
        var stage: TLSStage
        /// A standby can't verify the server's certificate by the agents' authority.
        package var isOwnCertificate: Bool
        /// When the server's certificate was issued, in units of `renewal` since 1970.
        var period: Int64

        var line: String { "# \(stage.rawValue) \(isOwnCertificate) \(period)\n" }
    }

    static let directoryName = "matriarch_tls"
    static let settingsName = "matriarch_tls.conf"
    /// The server's certificate is issued anew so often, in seconds.
    static let renewal: Int64 = 30 * 86_400
    /// Far longer than `renewal`, so that clocks may be wrong by a year.
    package static let lifetime: Int64 = 730 * 86_400

    /// It differs from the recorded one also after a clock was set back.
    static var period: Int64 { WallClock.now().seconds / renewal }

    package let directory: String

    package init(_ instance: PostgresInstance) {
        directory = "\(instance.runtimeDirectory)/\(Self.directoryName)"
    }

    /// Certificate, chain and key share one file, so that no reader sees one without the other.
    package var server: String { directory + "/server.pem" }
    /// The authorities whose clients the server accepts.
    package var trusted: String { directory + "/trusted.pem" }
    var client: String { directory + "/client.pem" }
    /// The authorities by which a standby verifies its source.
    var roots: String { directory + "/roots.pem" }
    /// Never exists. Naming it keeps libpq away from the files in `~/.postgresql`.
    package var absent: String { directory + "/none" }
    package var settings: String { "\(directory)/\(Self.settingsName)" }
    /// Exists until the running Postgres is known to have loaded the other files.
    var unloaded: String { directory + "/unloaded" }
    /// Exists beside `unloaded` if other members depend on that load.
    var awaited: String { directory + "/awaited" }

    /// The line for the managed settings. A backup that is restored elsewhere finds no such file, and still
    /// starts.
    var includeLine: String { "include_if_exists \(settings.asSettingValue)\n" }

    /// Nil while `tls` is off here.
    package var state: State? {
        let words = (try? Files.readText(settings))?.prefix { $0 != "\n" }.split(separator: " ") ?? []
        guard words.count == 4, let stage = TLSStage(rawValue: String(words[1])),
            let isOwn = Bool(String(words[2])), let period = Int64(words[3])
        else { return nil }
        return State(stage: stage, isOwnCertificate: isOwn, period: period)
    }

    /// A PEM file: a digest of what the agents' part was made from, that part, and other authorities.
    struct Bundle {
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
