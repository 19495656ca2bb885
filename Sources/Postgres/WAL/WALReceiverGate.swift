internal import Glibc
internal import Platform
package import Supervision
internal import Synchronization

/// Controls whether the walreceiver of the local standby can connect to an upstream server (protocol:
/// Freeze). The gate is open if the walreceiver can connect, and closed if it cannot.
///
/// `primary_conninfo` only names a libpq service, and libpq reads the service file again for each connection.
/// Without that file no walreceiver can connect, even if the startup process has not reloaded its settings.
///
/// Closing the gate is flushed to disk. Opening is not flushed, because clients are waiting for it, and
/// because an opening that is lost in a crash leaves the gate safely closed.
package struct WALReceiverGate {
    static let service = "matriarch_upstream"

    let instance: PostgresInstance

    package init(instance: PostgresInstance) { self.instance = instance }

    package var serviceFile: String { instance.runtimeDirectory + "/upstream.conf" }
    /// The path of the settings file that holds `primary_conninfo` and `primary_slot_name`. The agent's main
    /// settings file includes this file.
    package var settingsFile: String { instance.data("matriarch_upstream.conf") }

    package var environment: [String: String] { ["PGSERVICEFILE": serviceFile] }

    /// Whether the service file is certain to be gone.
    var isShut: Bool { Files.isMissing(serviceFile) }

    /// Removes the service file, so that no new walreceiver can connect. To stop replication completely, the
    /// caller must also terminate a connected walreceiver and call `closeSettings`.
    func shut() throws(SystemError) { try Files.removeDurably(serviceFile) }

    /// Empties `primary_conninfo` and `primary_slot_name`, so that Postgres stops trying to connect after its
    /// next reload.
    func closeSettings() throws(SystemError) {
        guard try Files.isPresent(instance.dataDirectory) else { return }
        try write(conninfo: "", slot: "")
    }

    func close() throws(SystemError) {
        try shut()
        try closeSettings()
    }

    /// Writes the service file and the settings with which the walreceiver connects to `upstream`. The caller
    /// must make Postgres reload its settings.
    ///
    /// - Parameter isSparse: whether to turn `wal_init_zero` off, until `restoreWALInitZero` is called.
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
        // `tcp_user_timeout` limits a connection attempt. The walreceiver has no `connect_timeout`, and
        // during an outage TCP retransmits at ever longer intervals, which would delay the reconnection.
        if let timeout, timeout.hasSuffix("ms"), let milliseconds = Int32(timeout.dropLast(2)) {
            lines.append("tcp_user_timeout=\(milliseconds)")
        }
        lines += Self.lines(ReplicationClientTLS(instance).parameters(for: upstream))
        if let line = lines.first(where: { $0.contains(where: \.isNewline) }) {
            let key = line.prefix { $0 != "=" }
            throw PostgresError.refused(
                "configuring replication",
                "the connection parameter \(key) for the upstream server contains a line break")
        }
        try ReplicationClientTLS(instance).install(for: upstream)
        // The saved end of the WAL is discarded, because the standby may receive more WAL from now on.
        try UnconnectableStandby(instance: instance).forget()
        try Files.replace(serviceFile, lines.joined(separator: "\n") + "\n")
        try write(conninfo: Self.conninfo, slot: upstream.slot, isSparse: isSparse)
    }

    private static func lines(_ parameters: [String: String]) -> [String] {
        parameters.map { "\($0)=\($1)" }.sorted()
    }

    /// Updates `hostaddr` in the service file to the addresses that the upstream's host name resolves to now.
    ///
    /// The file is read and written through one file descriptor. So if another thread removes or replaces the
    /// file in the meantime, this method cannot undo that change.
    func refreshUpstreamAddresses() throws(SystemError) {
        let file = Glibc.open(serviceFile, O_RDWR | O_CLOEXEC)
        if file < 0, errno == ENOENT { return }
        guard file >= 0 else { throw SystemError(call: "open", code: errno, detail: serviceFile) }
        defer { Glibc.close(file) }
        let path = "/proc/self/fd/\(file)"
        let text = try Files.readText(path)
        var lines = text.split(separator: "\n").map(String.init)
        guard lines.count > 2, lines[2].hasPrefix("hostaddr=") else { return }
        let name = String(lines[1].dropFirst("host=".count).prefix { $0 != "," })
        let wanted = Self.lines(HostAddressCache.parameters(ofMemberAt: name))
        guard wanted.count == 2, wanted[1] != lines[2] else { return }
        let (old, new) = (lines[2], wanted[1])
        lines.replaceSubrange(1...2, with: wanted)
        let bytes = Array(lines.joined(separator: "\n").utf8)
        let padding = repeatElement(UInt8(ascii: "\n"), count: max(1, text.utf8.count - bytes.count))
        try Files.overwrite(path, at: 0, with: bytes + padding)
        // If an address was dropped, the walreceiver is terminated, because that address may belong to
        // another member by now.
        let sets = [old, new].map { Set($0.split { $0 == "=" || $0 == "," }) }
        guard !sets[0].isSubset(of: sets[1]) else { return }
        for receiver in try Postmaster.find(instance)?.walReceivers() ?? [] {
            try ProcessHandle(receiver)?.signal(SIGTERM)
        }
    }

    /// Returns the text of a service file without the parameters whose change needs no new connection, such
    /// as the password, the server options and the TLS verification. If the result differs for two files, the
    /// walreceiver must reconnect.
    static func identity(of serviceText: String) -> String {
        let passing = ["hostaddr=", "password=", "options=", "ssl", "channel_binding="]
        let lines = serviceText.split(separator: "\n").filter { line in
            !passing.contains { line.utf8.starts(with: $0.utf8) }
        }
        return lines.joined(separator: "\n") + "\n\(ReplicationClientTLS.Kind(of: serviceText))"
    }

    /// Removes the override `wal_init_zero = off` that `open` has set, so that the user's own value applies
    /// again. The gate stays open.
    func restoreWALInitZero(from upstream: Upstream) throws(SystemError) {
        try write(conninfo: Self.conninfo, slot: upstream.slot)
    }

    /// The value of `primary_conninfo` while the gate is open. It includes `dbname`, because the slot
    /// synchronization of Postgres 17 requires a database name in this setting.
    private static let conninfo = "service=\(service) dbname=postgres"

    /// The size in bytes to which the settings file is padded, which is one disk sector. The file is
    /// overwritten in place, so a power failure leaves either the old or the new content.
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

    // MARK: temporary settings, which `PostgresPoller` and operations change

    /// The number of times that an operation has rewritten the settings file, for example to open or close
    /// the gate. The mutex also keeps the thread of `PostgresPoller` from writing the file at the same time
    /// as an operation.
    private static let moves = Mutex(0)
    private static let retryKey = "wal_retrieve_retry_interval"
    private static let fillKey = "wal_init_zero"

    /// The number of times that an operation has rewritten the settings file, or nil while another thread is
    /// writing the file.
    static var settingsRewriteCount: Int? { moves.withLockIfAvailable { $0 } }

    /// Sets `wal_retrieve_retry_interval`, unless an operation has rewritten the settings file since
    /// `settingsRewriteCount` was `count`. Each such rewrite resets the interval.
    ///
    /// - Parameter seconds: the interval, or nil to return to the agent's normal value.
    /// - Returns: whether Postgres must reload its settings. The result is nil if nothing was written because
    ///   an operation has rewritten the file or is writing it.
    func retry(every seconds: Int?, since count: Int) throws -> Bool? {
        try set(Self.retryKey, to: seconds.map { "'\($0)s'" }, since: count)
    }

    /// Turns `wal_init_zero` off if `isSparse` is true, and otherwise removes that override. `count` and the
    /// result have the same meaning as in `retry(every:since:)`.
    func setSparseSegments(_ isSparse: Bool, since count: Int) throws -> Bool? {
        try set(Self.fillKey, to: isSparse ? "off" : nil, since: count)
    }

    private func set(_ key: String, to value: String?, since count: Int) throws -> Bool? {
        try Self.moves.withLockIfAvailable { moves -> Bool? in
            moves == count ? try set(key, to: value) : nil
        } ?? nil
    }

    /// Resets `wal_retrieve_retry_interval` to the agent's normal, short value.
    ///
    /// - Returns: whether Postgres must reload its settings.
    func retryQuickly() throws -> Bool {
        try Self.moves.withLock { moves in
            moves += 1
            return try set(Self.retryKey, to: nil)
        }
    }

    /// Sets `wal_sender_timeout` to 12 s for a Postgres that is shutting down, until `close` is called. A
    /// healthy replication client stays connected, because it reports its status every 10 s by default.
    ///
    /// - Returns: whether the walsenders must reload their settings.
    func shortenSenderTimeout() throws -> Bool {
        try Self.moves.withLock { _ in try set("wal_sender_timeout", to: "'12s'") }
    }

    private func set(_ key: String, to value: String?) throws -> Bool {
        guard try Files.isPresent(settingsFile) else { return false }
        let lines = try Files.readText(settingsFile).split(separator: "\n").filter { !$0.hasPrefix(" ") }.map(
            String.init)
        let wanted = lines.filter { !$0.hasPrefix(key) } + (value.map { ["\(key) = \($0)"] } ?? [])
        if wanted == lines { return false }
        try Files.overwrite(settingsFile, Self.sector(wanted.map { $0 + "\n" }.joined()))
        return true
    }
}
