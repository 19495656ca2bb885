/// What Patroni or repmgr has to do with a data directory that is adopted.
struct FormerManager {
    /// The instance with the data directory at its present path.
    let old: PostgresInstance

    /// Changes nothing, and works whether Postgres runs or not.
    ///
    /// - Returns: why the directory can't be adopted now, each with its remedy.
    func obstacles() throws -> [String] { [] }

    /// Changes nothing, and works whether Postgres runs or not.
    ///
    /// - Returns: what `tidy` will do, and warnings, in sentences for the operator.
    func leftovers() throws -> [String] { [] }

    /// Postgres is stopped, and its settings are in the data directory's postgresql.conf and auto.conf.
    ///
    /// - Returns: what was done, in sentences for the operator.
    func tidy() throws -> [String] { [] }
}
