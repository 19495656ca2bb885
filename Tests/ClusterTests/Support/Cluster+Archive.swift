import Lab
import Testing

extension Cluster {
    /// Switches to a new WAL segment on `primary`, and waits until that member's status reports that the
    /// archive has everything that was committed before.
    ///
    /// - Returns: The name of the segment that was completed.
    @discardableResult
    func archiveAll(on primary: ClusterNode) throws -> String {
        let session = try Session(primary.database, within: .seconds(10))
        let end = try #require(try session.value("select pg_switch_wal()"))
        let segment = try #require(try session.value("select pg_walfile_name('\(end)')"))
        try until("the archive is complete up to \(end)", within: Arena.timeout) {
            let status = (try? primary.command("status", "--json").output) ?? ""
            guard let lsn = status.firstMatch(of: #/"complete_to"[^}]*?([0-9A-F]+/[0-9A-F]+)/#)?.1 else {
                return false
            }
            return (try? session.value("select '\(lsn)'::pg_lsn >= '\(end)'")) == "t"
        }
        return segment
    }
}
