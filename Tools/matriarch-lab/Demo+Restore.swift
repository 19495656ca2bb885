import Glibc
import Lab

/// The end of the demo: a mistake that replication repeats on every member, and the way back.
extension Demo {
    func dropAndRestore(_ cluster: Cluster) throws {
        chapter("Backups: replication does not help against a mistake")
        guard cluster.machine.canBackUp else {
            return tell("This part is left out: it needs a pgBackRest that knows this version of Postgres.")
        }
        try show(cluster, "backup", "configure", "--repository", cluster.repository)
        try show(cluster, "backup", "create")
        let session = try Session(try cluster.primary().entrance, within: .seconds(30))
        try type("create table treasure as select generate_series(1, 1000) as coin", in: session)
        let now = "select to_char(clock_timestamp() at time zone 'UTC', 'YYYY-MM-DD\"T\"HH24:MI:SS.US\"Z\"')"
        let time = try session.value(now) ?? ""

        chapter("At \(time) all was well. Then somebody drops the table, on all members")
        try type("drop table treasure", in: session)
        let copy = try RestoredPostgres(beside: cluster.nodes[0])
        try show(cluster, copy.words(to: "--to-time", time))
        try carry("treasure", from: copy.endpoint, to: try cluster.primary().entrance, cluster)
        try copy.remove()
        let count = try session.value("select count(*) from treasure")
        guard count == "1000" else { throw LabError("the table came back with \(count ?? "no") rows") }
        tell("The table is back in the cluster with all 1000 rows, and the cluster never stopped.")
    }

    private func type(_ statement: String, in session: Session) throws {
        tell("postgres=# \(statement);")
        try session.run(statement, within: Demo.timeout)
    }

    private func carry(_ table: String, from copy: Endpoint, to target: Endpoint, _ cluster: Cluster) throws {
        let dump = "pg_dump -h 127.0.0.1 -p \(copy.port) -U \(copy.user) -t \(table)"
        let load = "psql -qX -v ON_ERROR_STOP=1 -h \(target.address) -U \(target.user)"
        tell("$ \(dump) | \(load)")
        try Tool.run(
            [
                "env", "PGPASSWORD=\(target.password)", "PGPORT=\(target.port)", "PGDATABASE=postgres",
                "bash", "-o", "pipefail", "-c", "\"$0\"/\(dump) | \"$0\"/\(load)",
                cluster.machine.postgresBin,
            ], within: Demo.timeout)
    }
}

extension Machine {
    /// Whether pgBackRest is installed, and is not known to be too old for the chosen Postgres.
    var canBackUp: Bool {
        guard let said = try? Tool.run([pgBackRest, "version"]),
            let minor = said.firstMatch(of: #/ 2\.(\d+)/#).flatMap({ Int($0.1) }),
            let major = try? PostgresInstallation.chosen().major
        else { return false }
        return minor >= [16: 46, 17: 52, 18: 55, 19: 60][major] ?? 0
    }
}
