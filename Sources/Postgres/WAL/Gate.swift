internal import Glibc
internal import Platform
package import Supervision
internal import Synchronization

/// The gate through which WAL comes in (protocol: Freeze).
///
/// Postgres always connects upstream by the name of a libpq service, and libpq reads the service's file anew
/// at each connect. Without the file no walreceiver can connect, whatever the startup process still believes.
///
/// Closing is flushed. Opening is not: clients wait for it, and where it is lost the gate is closed.
package struct Gate {
    static let service = "matriarch_upstream"

    let instance: PostgresInstance

    package init(instance: PostgresInstance) { self.instance = instance }

    package var serviceFile: String { instance.runtimeDirectory + "/upstream.conf" }
    /// The managed settings include this file.
    package var settingsFile: String { instance.data("matriarch_upstream.conf") }

    package var environment: [String: String] { ["PGSERVICEFILE": serviceFile] }

    var hasService: Bool { Files.exists(serviceFile) }

    /// From here on nothing new can connect; what is connected must be ended besides, and the settings say so
    /// too once `closeSettings` is done.
    func shut() throws(SystemError) { try Files.removeDurably(serviceFile) }

    /// Spares Postgres the attempts to connect.
    func closeSettings() throws(SystemError) {
        guard Files.isDirectory(instance.dataDirectory) else { return }
        try write(conninfo: "", slot: "")
    }

    func close() throws(SystemError) {
        try shut()
        try closeSettings()
    }

    /// - Parameter isSparse: new segments are not filled with zeros first, until `fillSegments`.
    package func open(to upstream: Upstream, isSparse: Bool) throws {
        let timeout =
            try DefaultSettings(instance: instance).streamTimeout
        var lines = ["[\(Self.service)]"] + Self.lines(upstream.hostParameters)
        lines += [
            "port=\(upstream.port)", "user=\(upstream.role)",
            "password=\(upstream.password)", "application_name=\(upstream.applicationName)",
            "gssencmode=disable", "keepalives_idle=5", "keepalives_interval=2", "keepalives_count=3",
            "options=-cidle_session_timeout=0" + (timeout.map { " -cwal_sender_timeout=\($0)" } ?? ""),
        ]
        // The walreceiver has no connect_timeout, and TCP asks ever more rarely during an outage.
        if let timeout, timeout.hasSuffix("ms"), let milliseconds = Int32(timeout.dropLast(2)) {
            lines.append("tcp_user_timeout=\(milliseconds)")
        }
        lines += Self.lines(ClientTLS(instance).parameters(for: upstream))
        if let line = lines.first(where: { $0.contains(where: \.isNewline) }) {
            let key = line.prefix { $0 != "=" }
            throw PostgresError.refused(
                "configuring replication",
                "the connection parameter \(key) for the upstream server contains a line break")
        }
        try ClientTLS(instance).install(for: upstream)
        // From now on the WAL may grow.
        try ClosedStandby(instance: instance).forget()
        try Files.replace(serviceFile, lines.joined(separator: "\n") + "\n")
        try write(conninfo: Self.conninfo, slot: upstream.slot, isSparse: isSparse)
    }

    private static func lines(_ parameters: [String: String]) -> [String] {
        parameters.map { "\($0)=\($1)" }.sorted()
    }

    /// Gives the service the addresses that the upstream's name has now. The file is read and written through
    /// one descriptor, so a gate that is shut or moved meanwhile stays so.
    func followAddresses() throws(SystemError) {
        let file = Glibc.open(serviceFile, O_RDWR | O_CLOEXEC)
        if file < 0, errno == ENOENT { return }
        guard file >= 0 else { throw SystemError(call: "open", code: errno, detail: serviceFile) }
        defer { Glibc.close(file) }
        let path = "/proc/self/fd/\(file)"
        let text = try Files.readText(path)
        var lines = text.split(separator: "\n").map(String.init)
        guard lines.count > 2, lines[2].hasPrefix("hostaddr=") else { return }
        let name = String(lines[1].dropFirst("host=".count).prefix { $0 != "," })
        let wanted = Self.lines(HostAddresses.parameters(ofMemberAt: name))
        guard wanted.count == 2, wanted[1] != lines[2] else { return }
        let (old, new) = (lines[2], wanted[1])
        lines.replaceSubrange(1...2, with: wanted)
        let bytes = Array(lines.joined(separator: "\n").utf8)
        let padding = repeatElement(UInt8(ascii: "\n"), count: max(1, text.utf8.count - bytes.count))
        try Files.overwrite(path, at: 0, with: bytes + padding)
        // A former address may be another member's by now.
        let sets = [old, new].map { Set($0.split { $0 == "=" || $0 == "," }) }
        guard !sets[0].isSubset(of: sets[1]) else { return }
        for receiver in try Postmaster.find(instance)?.walReceivers() ?? [] {
            try ProcessHandle(receiver)?.signal(SIGTERM)
        }
    }

    /// The text of a service file without what needs no new connection: the password, the timeout, and how
    /// the source is verified.
    static func identity(of serviceText: String) -> String {
        let passing = ["hostaddr=", "password=", "options=", "ssl", "channel_binding="]
        let lines = serviceText.split(separator: "\n").filter { line in
            !passing.contains { line.utf8.starts(with: $0.utf8) }
        }
        return lines.joined(separator: "\n") + "\n\(ClientTLS.Kind(of: serviceText))"
    }

    /// Restores the user's own `wal_init_zero` while the gate is open.
    func fillSegments(from upstream: Upstream) throws(SystemError) {
        try write(conninfo: Self.conninfo, slot: upstream.slot)
    }

    /// The database is for Postgres 17, whose own copying of slots asks for one here.
    private static let conninfo = "service=\(service) dbname=postgres"

    /// The file always has this size and is overwritten in place, so a power cut leaves the old or the new
    /// content.
    private static let sectorBytes = 512

    private func write(conninfo: String, slot: String, isSparse: Bool = false) throws(SystemError) {
        let text = """
            # Written by matriarchd; do not edit this file.
            primary_conninfo = '\(conninfo)'
            primary_slot_name = '\(slot)'
            \(isSparse ? "\(Self.fillKey) = off\n" : "")
            """
        let bytes = Self.sector(text)
        try Self.moves.withLock { (moves) throws(SystemError) in
            moves += 1
            let old = try? Files.readAll(settingsFile, limit: Self.sectorBytes)
            if old?.count != bytes.count { return try Files.replaceDurably(settingsFile, bytes) }
            if old == bytes { return }
            if conninfo.isEmpty { return try Files.overwrite(settingsFile, at: 0, with: bytes) }
            try Files.overwrite(settingsFile, bytes)
        }
    }

    private static func sector(_ text: String) -> [UInt8] {
        Array(text.utf8) + repeatElement(UInt8(ascii: " "), count: max(0, sectorBytes - text.utf8.count))
    }

    // MARK: the poller's settings

    /// Counts what operations do to the gate. Its lock keeps the poller from writing between them.
    private static let moves = Mutex(0)
    private static let retryKey = "wal_retrieve_retry_interval"
    private static let fillKey = "wal_init_zero"

    /// Nil while an operation writes the file.
    static var moveCount: Int? { moves.withLockIfAvailable { $0 } }

    /// Sets the time between Postgres' attempts to get WAL, unless the gate was moved since that count. Each
    /// move undoes it.
    ///
    /// - Parameter seconds: nil for the managed value.
    /// - Returns: whether Postgres must reload its settings; nil when the gate was moved.
    func retry(every seconds: Int?, since count: Int) throws -> Bool? {
        try set(Self.retryKey, to: seconds.map { "'\($0)s'" }, since: count)
    }

    /// Likewise sets whether new segments are not filled with zeros first.
    func leaveSparse(_ isSparse: Bool, since count: Int) throws -> Bool? {
        try set(Self.fillKey, to: isSparse ? "off" : nil, since: count)
    }

    private func set(_ key: String, to value: String?, since count: Int) throws -> Bool? {
        try Self.moves.withLockIfAvailable { moves -> Bool? in
            moves == count ? try set(key, to: value) : nil
        } ?? nil
    }

    /// - Returns: whether Postgres must reload its settings.
    func retryQuickly() throws -> Bool {
        try Self.moves.withLock { moves in
            moves += 1
            return try set(Self.retryKey, to: nil)
        }
    }

    /// For a Postgres that is being stopped, until `close`. Readers of WAL report every 10 s by default.
    ///
    /// - Returns: whether the walsenders must reload their settings.
    func shortenSenderTimeout() throws -> Bool {
        try Self.moves.withLock { _ in try set("wal_sender_timeout", to: "'12s'") }
    }

    private func set(_ key: String, to value: String?) throws -> Bool {
        guard Files.exists(settingsFile) else { return false }
        let lines = try Files.readText(settingsFile).split(separator: "\n").filter { !$0.hasPrefix(" ") }.map(
            String.init)
        let wanted = lines.filter { !$0.hasPrefix(key) } + (value.map { ["\(key) = \($0)"] } ?? [])
        if wanted == lines { return false }
        try Files.overwrite(settingsFile, Self.sector(wanted.map { $0 + "\n" }.joined()))
        return true
    }
}
