import Lab
import Platform
import TestSupport
import Testing

/// Three nodes with logical decoding and a table `t` of numbers, for tests of logical slots.
final class SlotStage {
    /// The lowest `wal_level` that allows logical slots.
    static let level = ChosenPostgres.major < 19 ? "logical" : "replica"

    let cluster: Cluster
    private var written = 0

    private init(_ cluster: Cluster) { self.cluster = cluster }

    /// - Parameter settings: for ALTER SYSTEM on every node.
    static func run(with settings: [String] = [], _ story: (SlotStage) throws -> Void) throws {
        let stage = SlotStage(try Arena.makeCluster())
        do {
            try stage.start(["wal_level = \(level)"] + settings)
            try story(stage)
        } catch {
            Issue.record("logs: \(try stage.cluster.keepLogs())")
            try stage.cluster.destroy()
            throw error
        }
        try stage.cluster.destroy()
    }

    private func start(_ settings: [String]) throws {
        try cluster.start()
        try cluster.until(cluster.isWhole, within: Arena.timeout)
        try alterSystem(settings)
        let node = try cluster.primary()
        try cluster.until("the status shows what waits for a restart") {
            try Self.level != "logical" || node.view().members.allSatisfy(\.pendingRestart)
        }
        try node.order("restart", "--rolling", within: .seconds(180))
        try cluster.until(cluster.isWhole, within: Arena.timeout)
        try sql("create table t (n int)")
    }

    func alterSystem(_ settings: [String]) throws {
        for node in cluster.nodes {
            for setting in settings { try sql("alter system set \(setting)", on: node) }
            try sql("select pg_reload_conf()", on: node)
        }
    }

    /// On the primary unless a node is named.
    @discardableResult
    func sql(_ text: String, on node: ClusterNode? = nil, in database: String? = nil) throws -> [String] {
        var endpoint = try (node ?? cluster.primary()).database
        endpoint.database = database ?? endpoint.database
        let session = try Session(endpoint, within: .seconds(10))
        return try session.run(text, within: .seconds(40)).compactMap { $0.first ?? nil }
    }

    /// - Parameter options: further arguments of `pg_create_logical_replication_slot`.
    func create(_ slot: String, _ options: String = "", in database: String? = nil) throws {
        try sql(
            "select pg_create_logical_replication_slot('\(slot)', 'test_decoding'\(options))", in: database)
    }

    /// - Returns: the numbers that were written.
    @discardableResult
    func write(_ count: Int) throws -> [Int] {
        try sql("insert into t select generate_series(\(written + 1), \(written + count))")
        written += count
        return Array(written - count + 1...written)
    }

    /// Consumes what the slot has to hand out.
    @discardableResult
    func consume(_ slot: String) throws -> [Int] {
        Self.numbers(try sql("select data from pg_logical_slot_get_changes('\(slot)', null, null)"))
    }

    static func numbers(_ lines: [String]) -> [Int] {
        let prefix = "table public.t: INSERT: n[integer]:"
        return lines.filter { $0.hasPrefix(prefix) }.compactMap { Int($0.dropFirst(prefix.count)) }
    }

    /// The command of a `pg_recvlogical` that ends with its connection to the present primary.
    func receiver(of slot: String, into file: String) throws -> [String] {
        let primary = try cluster.primary()
        let endpoint = primary.database
        let place =
            "host=\(endpoint.address) port=\(endpoint.port) dbname=\(endpoint.database) "
            + "user=\(endpoint.user) "
            + "password=\(endpoint.password)"
        return [
            primary.postgresBin + "/pg_recvlogical", "-d", place, "-S", slot, "--start", "-n", "-f", file,
        ]
    }

    func slots(on node: ClusterNode? = nil, where condition: String = "true") throws -> [String] {
        try sql(
            "select slot_name from pg_replication_slots where slot_type = 'logical' and not temporary "
                + "and \(condition) order by 1", on: node)
    }

    /// Waits until every node has exactly these slots, and none is unprotected.
    func awaitCarried(_ names: [String], where condition: String = "true") throws {
        try cluster.until(cluster.isWhole, within: Arena.timeout)
        let primary = try cluster.primary()
        try cluster.until("all carry \(names.prefix(8)) where \(condition)", within: .seconds(100)) {
            pause(.milliseconds(250))
            // A standby is restarted to load them.
            return try cluster.others(than: primary).allSatisfy {
                (try? slots(on: $0, where: condition)) == names
            }
                && primary.view().members.allSatisfy { $0.isHealthy && $0.unprotectedSlots.isEmpty }
        }
    }

    func switchOver(to node: ClusterNode? = nil) throws {
        let primary = try cluster.primary()
        try primary.order("switchover", "--to", (node ?? cluster.others(than: primary)[0]).name)
    }
}
