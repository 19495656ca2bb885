internal import Platform

/// The last step of a clone: the base backup replaces the old data.
///
/// If this step is interrupted, the state file still says "cloning" and the whole clone is repeated.
struct CloneInstaller {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    /// Where the WAL of the base backup goes, if not into its own directory.
    var walStaging: String? {
        WALStorage(instance: instance).wanted.map { "\($0)/\(WALStorage.stagingName)" }
    }

    func removeUnfinished(_ spaces: [Tablespace]) throws {
        try Files.removeTree(instance.unfinishedDirectory)
        if let walStaging { try Files.removeTree(walStaging) }
        for space in spaces { try Files.removeTree(space.staging) }
    }

    /// - Parameter isForeign: the configuration here was written for other data.
    func install(_ spaces: [Tablespace], _ version: String, isForeign: Bool) throws {
        let isAbsent = DataDirectory.isAbsent(instance)
        let isWorthless = isAbsent || Files.exists(instance.tornMarker)
        DamageRecord.change(instance) { $0 = DamageRecord(isCloneUnchecked: true) }
        try ReplayPause(instance: instance).forget()
        for space in spaces {
            try space.install(version: version, keepsOld: !isWorthless)
            try space.relink(in: instance.unfinishedDirectory, to: space.path)
        }
        // Where older data is kept already, the current data is a clone that was never proven.
        if !isWorthless, !Files.exists(instance.previousDirectory) {
            try PreviousData(instance: instance).take()
        }
        for space in try Tablespace.linked(from: instance.previousDirectory)
        where Files.exists(space.previous) {
            try space.relink(in: instance.previousDirectory, to: space.previous)
        }
        try isAbsent ? installWhole() : installAmongOwnFiles(isForeign: isForeign)
        try removeUnfinished(spaces)
        try Files.removeDurably(instance.tornMarker)
    }

    /// A first clone becomes the data directory, including the source's configuration files.
    private func installWhole() throws {
        if let staging = walStaging, let path = instance.walDirectory {
            try PostgresFiles.move("pg_wal", from: staging, to: path)
            try Files.replaceLink(instance.unfinishedDirectory + "/pg_wal", to: path)
        }
        try Files.removeTree(instance.dataDirectory)
        try Files.renameDurably(instance.unfinishedDirectory, to: instance.dataDirectory)
    }

    /// The data directory stays, and only Postgres's files in it are replaced.
    private func installAmongOwnFiles(isForeign: Bool) throws {
        let backup = instance.unfinishedDirectory
        try markTorn()
        try removeData()
        try WALStorage(instance: instance).switchLink()
        try PostgresFiles.moveEntry("PG_VERSION", backup + "/PG_VERSION", to: instance.data("PG_VERSION"))
        try PostgresFiles.move(from: backup, to: instance.dataDirectory)
        for message in try OwnFiles(instance: instance).complete(from: backup, isForeign: isForeign) {
            context.note(message)
        }
    }

    /// From here on nothing starts Postgres in the data directory.
    func markTorn() throws {
        if !Files.exists(instance.tornMarker) { try Files.replaceDurably(instance.tornMarker, []) }
    }

    /// Removes Postgres's files from a data directory that is marked as torn.
    func removeData() throws {
        try RewindTarget(instance: instance).remove()
        try PostgresFiles.remove(in: instance.dataDirectory)
    }
}
