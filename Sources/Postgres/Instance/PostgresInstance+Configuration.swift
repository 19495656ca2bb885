public import Config

extension PostgresInstance {
    /// Creates the instance from the paths and binaries in a node's configuration. The properties that only
    /// the agent needs (logs, tuning, logins and TLS) keep their defaults.
    public init(_ node: Configuration) {
        self.init(
            dataDirectory: node.dataDirectory, binDirectory: node.postgresBinDirectory,
            runtimeDirectory: node.runtimeDirectory, socketDirectory: node.runtimeDirectory,
            port: node.postgresPort, listenAddresses: node.listenAddress, clusterName: node.clusterName,
            adminRole: node.adminRole)
        programsFile = BinDirectoryRecord(
            stateDirectory: node.stateDirectory, setting: node.namedBinDirectory)
        allowsNewerVersion = node.allowNewerPostgres == .on
        walDirectory = node.walDirectory
        backupProgram = node.pgbackrestProgram
    }
}
