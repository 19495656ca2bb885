internal import Platform

/// Performs the last step of a clone, in which the finished base backup replaces the old data.
///
/// If this step is interrupted, the agent's state file still says "cloning", and the whole clone is repeated.
struct CloneInstaller {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    /// The directory that receives the WAL of the base backup if this member keeps its WAL outside the data
    /// directory. It is nil if the WAL goes into the backup's own `pg_wal`.
    var walStaging: String? {
        get throws { try WALStorage(instance: instance).wanted.map { "\($0)/\(WALStorage.stagingName)" } }
    }

    func removeUnfinished(_ spaces: [Tablespace]) throws {
        try Files.removeTree(instance.unfinishedDirectory)
        if let walStaging = try walStaging { try Files.removeTree(walStaging) }
        for space in spaces { try Files.removeTree(space.staging) }
    }

    /// Moves the base backup and its tablespaces into place. Usable old data is kept in `previousDirectory`.
    ///
    /// - Parameter isForeign: whether the local configuration files were written for another cluster or
    ///   another major version.
    func install(_ spaces: [Tablespace], _ version: String, isForeign: Bool) throws {
        let isAbsent = DataDirectory.isAbsent(instance)
        let isWorthless = try isAbsent || Files.isPresent(instance.tornMarker)
        DamageRecord.change(instance) { $0 = DamageRecord(isCloneUnchecked: true) }
        try ReplayPause(instance: instance).forget()
        for space in spaces {
            try space.install(version: version, keepsOld: !isWorthless)
            try space.relink(in: instance.unfinishedDirectory, to: space.path)
        }
        // If `previousDirectory` exists already, the current data is an earlier clone that was never
        // confirmed to be valid. The older data is kept, and the current data is discarded.
        if !isWorthless, try !Files.isPresent(instance.previousDirectory) {
            try PreviousDataDirectory(instance: instance).moveDataAside()
        }
        for space in try Tablespace.linked(from: instance.previousDirectory)
        where try Files.isPresent(space.previous) {
            try space.relink(in: instance.previousDirectory, to: space.previous)
        }
        try isAbsent ? installAsNewDataDirectory() : installAmongOwnFiles(isForeign: isForeign)
        try removeUnfinished(spaces)
        try Files.removeDurably(instance.tornMarker)
    }

    /// Installs a member's first clone by renaming the whole backup to the data directory. The member thus
    /// gets the source's configuration files too.
    private func installAsNewDataDirectory() throws {
        if let staging = try walStaging, let path = instance.walDirectory {
            try PostgresFiles.move("pg_wal", from: staging, to: path)
            try Files.replaceLink(instance.unfinishedDirectory + "/pg_wal", to: path)
        }
        try Files.removeTree(instance.dataDirectory)
        try Files.renameDurably(instance.unfinishedDirectory, to: instance.dataDirectory)
    }

    /// Installs the backup into an existing data directory. Only Postgres's data files are replaced; the
    /// directory itself and the operator's files in it stay.
    private func installAmongOwnFiles(isForeign: Bool) throws {
        let backup = instance.unfinishedDirectory
        try markTorn()
        try removeData()
        try WALStorage(instance: instance).switchLink()
        try PostgresFiles.moveEntry("PG_VERSION", backup + "/PG_VERSION", to: instance.data("PG_VERSION"))
        try PostgresFiles.move(from: backup, to: instance.dataDirectory)
        for message in try CloneConfigFileMerger(instance: instance).complete(
            from: backup, isForeign: isForeign)
        {
            context.note(message)
        }
    }

    /// Marks the data directory as torn, which means that its content is incomplete. While the marker exists,
    /// the agent does not start Postgres in the directory.
    func markTorn() throws {
        if try !Files.isPresent(instance.tornMarker) { try Files.replaceDurably(instance.tornMarker, []) }
    }

    /// Removes Postgres's files from the data directory. The caller must have called `markTorn` first.
    func removeData() throws {
        try RewindTarget(instance: instance).remove()
        try PostgresFiles.remove(in: instance.dataDirectory)
    }
}
