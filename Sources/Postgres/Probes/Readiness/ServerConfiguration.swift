internal import Platform

/// The version and configuration of the running Postgres. The readiness probe reads these values once for
/// each run of its checks.
struct ServerConfiguration {
    /// One value of a Postgres setting, from a configuration file or from `ALTER ROLE` or `ALTER DATABASE`.
    struct Setting: Hashable {
        let name: String
        let value: String
        /// The source of the value: the path of a configuration file, or the beginning of the statement that
        /// stored it, such as `ALTER ROLE app`.
        let origin: String
        /// Whether the value applies to all sessions, and not only to one role or database.
        let isGeneral: Bool
    }

    /// The version of the running server, such as `15.18 (Debian 15.18-0+deb12u1)`. The output of `postgres
    /// --version` ends with a text of the same form.
    let version: String
    let hasTLS: Bool
    /// The directories in which Postgres searches for shared libraries.
    let libraryDirectories: [String]
    /// The settings in the configuration files, in the order in which Postgres reads them.
    let inFiles: [Setting]
    private let stored: [Setting]

    private static let general = """
        select current_setting('server_version'), current_setting('ssl'),
               replace(current_setting('dynamic_library_path'), '$libdir', setting) || ':' || setting
        from pg_config() where name = 'PKGLIBDIR'
        """
    private static let files =
        "select lower(name), setting, sourcefile, true from pg_file_settings order by seqno"
    private static let catalog = """
        select split_part(line, '=', 1), substr(line, strpos(line, '=') + 1),
               case when setrole = 0 and setdatabase <> 0 then 'ALTER DATABASE ' || quote_ident(datname)
                    when setrole = 0 then 'ALTER ROLE ALL' else 'ALTER ROLE ' || setrole::regrole end,
               setrole = 0 and setdatabase = 0
        from pg_db_role_setting left join pg_database d on d.oid = setdatabase, unnest(setconfig) line
        where line ~ '^((session|local)_preload_libraries|default_transaction_read_only)=' limit 1000
        """

    init(_ session: Connection) throws(PostgresError) {
        func settings(_ question: String) throws(PostgresError) -> [Setting] {
            try session.query(question, until: .after(ReadinessProbe.timeout)).cells.map {
                Setting(name: $0[0] ?? "", value: $0[1] ?? "", origin: $0[2] ?? "", isGeneral: $0[3] == "t")
            }
        }
        let row = try session.query(Self.general, until: .after(ReadinessProbe.timeout)).first
        (version, hasTLS) = (row?[0] ?? "", row?[1] == "on")
        libraryDirectories = (row?[2] ?? "").split(separator: ":").map(String.init)
        (inFiles, stored) = (try settings(Self.files), try settings(Self.catalog))
    }

    /// Returns the values of the setting `name`: first the value that takes effect for all sessions, if one
    /// is set, and then the values for individual roles and databases.
    func values(of name: String) -> [Setting] {
        let all = (inFiles + stored).filter { $0.name == name }
        return all.filter(\.isGeneral).suffix(1) + all.filter { !$0.isGeneral }
    }
}
