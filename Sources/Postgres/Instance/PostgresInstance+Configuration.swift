public import Config

extension PostgresInstance {
    /// The node's places and programs, without what only its agent adds: logs, tuning, logins and TLS.
    public init(_ node: Configuration) {
        self.init(
            dataDirectory: node.dataDirectory, binDirectory: node.postgresBinDirectory,
            runtimeDirectory: node.runtimeDirectory, socketDirectory: node.runtimeDirectory,
            port: node.postgresPort, listenAddresses: node.listenAddress, clusterName: node.clusterName,
            adminRole: node.adminRole)
        programsFile = ProgramsFile(stateDirectory: node.stateDirectory, setting: node.namedBinDirectory)
        allowsNewerVersion = node.allowNewerPostgres == .on
        walDirectory = node.walDirectory
        backupProgram = node.pgbackrestProgram
    }
}
