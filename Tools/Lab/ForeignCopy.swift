internal import FoundationEssentials
internal import Platform

extension ClusterNode {
    /// Does what somebody does who makes a test copy with plain pgBackRest: the copy is promoted, drops
    /// nothing of its settings, and so archives a timeline of its own into the cluster's repository.
    ///
    /// - Parameter statement: what the copy runs before its last segment is archived.
    public func archiveFromPlainCopy(of cluster: Cluster, running statement: String) throws {
        let copy = try RestoredPostgres(beside: self)
        let settings = runtimeDirectory + "/pgbackrest/pgbackrest.conf"
        guard let stanza = try Files.readText(settings).matches(of: #/\n\[(.+)\]\n/#).last?.1 else {
            throw LabError("\(settings) names no stanza")
        }
        let program = Machine.newestPgBackRest ?? cluster.machine.pgBackRest
        let tool = [program, "--config=\(settings)", "--stanza=\(stanza)", "--pg1-path=\(copy.directory)"]
        let asPostgres = cluster.machine.asPostgres
        try Tool.run(asPostgres + tool + ["restore"], within: .seconds(300))
        let lines = """
            hot_standby = off
            listen_addresses = ''
            ssl = off
            synchronous_standby_names = ''
            port = \(copy.endpoint.port)
            unix_socket_directories = '\(copy.directory)'
            hba_file = '\(copy.directory)/trust.conf'
            archive_command = '\(tool.joined(separator: " ")) archive-push %p'

            """
        _ = try Files.append(copy.directory + "/postgresql.auto.conf", Array(lines.utf8))
        try cluster.machine.write("local all all trust\n", to: copy.directory + "/trust.conf")
        let control = asPostgres + [postgresBin + "/pg_ctl", "-D", copy.directory]
        try Tool.run(control + ["start", "-W", "-l", copy.directory + "/log.txt"])
        try cluster.until("the copy takes writes", within: .seconds(300)) {
            (try? Session(copy.endpoint, within: .seconds(5)).run(statement)) != nil
        }
        try Tool.run(control + ["stop", "-m", "fast"])
        try copy.remove()
    }
}
