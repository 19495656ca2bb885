internal import Platform
internal import Supervision

/// Replaces the data directory with a base backup of another member, which is called the source (protocol:
/// Rejoining). The backup is written to a staging directory, and is installed only when it is complete.
struct Clone {
    let plan: ClonePlan
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }
    private var installer: CloneInstaller { CloneInstaller(context: context) }
    private var baseBackup: BaseBackup { BaseBackup(plan: plan, context: context, doing: doing) }
    private var doing: String { "copying \(plan.source.member)" }

    /// The free space that a clone needs in addition to the size of the data. It covers the WAL that is
    /// streamed during the base backup, plus a reserve.
    static let spareBytes: UInt64 = 512 << 20

    func run() throws {
        try context.requireStopped(doing)
        try DataDirectory.checkReplaceable(instance)
        try UnconnectableStandby(instance: instance).forget()
        if instance.holdsAdoptedPrimary {
            let directory = instance.dataDirectory
            throw PostgresError.refused(
                doing,
                "\(directory) holds data from an unfinished adoption (`matriarch adopt`). A clone does not "
                    + "overwrite this data: move the directory away")
        }
        // The lock keeps others from starting Postgres in the old directory, or changing it, during the
        // clone.
        if try Files.leadsToDirectory(instance.dataDirectory) {
            let lock = try Files.lockDirectory(instance.dataDirectory)
            try replaceData()
            withExtendedLifetime(lock) {}
        } else {
            try replaceData()
        }
    }

    private func replaceData() throws {
        try UpgradeFiles(instance: instance).discard()
        if let programs = plan.programs { try change(to: programs) }
        try checkSource()
        let version = try DataDirectory.binaryVersion(instance)
        let isNew = DataDirectory.isAbsent(instance)
        if !plan.source.usesSourceRole {
            try ClonePrerequisiteCheck(plan: plan, context: context, isFirstClone: isNew).wait(doing)
        }
        try context.cancellation.check(doing)
        // The diverged WAL is saved first, because making room for the clone may remove the old data.
        let isSaved = try saveDiverged()
        let previous = PreviousDataDirectory(instance: instance)
        try previous.finishMovingDataAside()
        try previous.setAsideIfKept()
        let isForeign = try isForeign(version)
        let spaces = try tablespaces()
        try checkTablespaces(spaces, version)
        if let message = try WALStorage(instance: instance).claim() { context.note(message) }
        let isResumed = plan.backup != nil && RepositoryClone.canResume(instance)
        if !isResumed { try installer.removeUnfinished(spaces) }
        let parent = Files.directory(of: instance.dataDirectory)
        let beside = spaces.filter { $0.sharesDisk(with: parent) }
        let bytes =
            plan.source.usesSourceRole ? 0 : try Self.bytes(of: plan.source, with: beside, in: context)
        let restorer = plan.backup.flatMap {
            bytes < $0.leastBytes && !isResumed
                ? nil : RepositoryClone(backup: $0, source: plan.source, context: context)
        }
        if let why = plan.whyNoBackup { noteFallback(why) }
        let isReused = try restorer != nil && !isForeign && Files.leadsToDirectory(instance.data("base"))
        if !isResumed {
            try makeRoom(
                for: bytes, in: parent, version, reusing: isReused ? restorer : nil,
                checksSource: restorer == nil)
        }
        do { try copy(spaces, by: restorer) } catch {
            if plan.backup == nil || !RepositoryClone.canResume(instance) {
                try installer.removeUnfinished(spaces)
            }
            throw error
        }
        try installer.install(spaces, version, isForeign: isForeign)
        guard !isSaved, try previous.exists else { return }
        try previous.keep(because: "its diverged WAL could not be saved")
        context.note(
            "\(instance.previousDirectory) is kept until you remove it, because this old data directory may "
                + "hold writes that the primary does not have")
    }

    private func copy(_ spaces: [Tablespace], by restorer: RepositoryClone?) throws {
        let isRestored = try restorer.map { try restore(by: $0, spaces) } ?? false
        if !isRestored {
            try baseBackup.take(spaces, walStaging: installer.walStaging)
            try checkBackup()
        }
        if plan.source.foreignParameters != nil {
            try SourceSettings(source: plan.source, context: context).write(
                into: instance.unfinishedDirectory)
        }
        if !plan.source.usesSourceRole { try fetchLinkedSettings(areLinks: !isRestored) }
        try grantGroupAccess(spaces)
        try RepositoryClone.forbidResuming(instance)
    }

    /// Restores a backup from the backup repository into the staging directory.
    ///
    /// - Returns: false if the restore failed, so that the caller must fall back to pg_basebackup.
    private func restore(by restorer: RepositoryClone, _ spaces: [Tablespace]) throws -> Bool {
        do {
            try restorer.restore(spaces, walStaging: installer.walStaging)
            try checkBackup()
            return true
        } catch {
            try context.cancellation.check(doing)
            // If the source is unreachable, pg_basebackup would fail too. The check then throws before the
            // restored files are removed, so the next attempt can reuse them.
            try checkSource()
            noteFallback("\(error)")
            try installer.removeUnfinished(spaces)
            return false
        }
    }

    private func noteFallback(_ reason: String) {
        context.note(
            "this member is being cloned from \(plan.source.member), not from the backup repository: "
                + "\(reason)")
    }

    /// Switches this member to the cluster's Postgres binaries after a major upgrade or its rollback, and
    /// sets data of another major version aside. The member keeps its own configuration files.
    private func change(to programs: PostgresPrograms) throws {
        let (wanted, present) = (String(programs.major), try localVersion())
        if present ?? wanted == wanted, try DataDirectory.binaryVersion(instance) == wanted { return }
        let directory = try instance.find(programs)
        let previous = PreviousDataDirectory(instance: instance)
        try previous.finishMovingDataAside()
        if let present, try !Files.isPresent(instance.tornMarker) {
            try previous.remove(version: present)
            try previous.moveDataAside()
        }
        try instance.changeVersion(to: programs.major, programs: directory)
        context.verified.forgetData()
        context.note("this member now uses PostgreSQL \(wanted) in \(directory)")
    }

    /// Whether the local data has another system identifier or major version than the cluster. The
    /// configuration files of such data must not be used for the clone.
    private func isForeign(_ version: String) throws -> Bool {
        guard try localVersion() == version else { return true }
        return (try? ControlData.read(instance).systemIdentifier).map { $0 != plan.systemIdentifier }
            ?? false
    }

    private func localVersion() throws -> String? {
        try Files.ifPresent { () throws(SystemError) in try DataDirectory.version(instance) }
    }

    private func fetchLinkedSettings(areLinks: Bool) throws {
        let session = try context.openSession(at: plan.source)
        let fetched = try SymlinkedConfigFetcher(source: session, backup: instance.unfinishedDirectory)
            .fetch()
        guard areLinks, !fetched.isEmpty, DataDirectory.isAbsent(instance) else { return }
        context.note(
            "some configuration files are symbolic links on \(plan.source.member), but plain copies "
                + "on this member. The copies will miss later changes to the links' targets. Create the "
                + "same links on this member: \(fetched.joined(separator: ", "))")
    }

    /// Gives the group read access to the new backup if the group can read the old data directory. A base
    /// backup has the permissions of its source, but backup tools on this machine may depend on group access.
    private func grantGroupAccess(_ spaces: [Tablespace]) throws {
        guard !DataDirectory.isAbsent(instance), try Files.mode(of: instance.dataDirectory) & 0o040 != 0,
            try Files.mode(of: instance.unfinishedDirectory) & 0o040 == 0
        else { return }
        let data = try PostgresFiles.names(in: instance.unfinishedDirectory, as: "") + ["PG_VERSION"]
        // chmod follows a symbolic link only if the link is one of its arguments. `pg_wal` may be a link, so
        // the directory's entries are passed one by one.
        let paths = data.map { "\(instance.unfinishedDirectory)/\($0)" } + spaces.map(\.staging)
        let (exit, _, error) = try ChildProcess.run(
            "/bin/chmod", ["-R", "g+rX"] + paths, until: .after(.seconds(3600)))
        guard exit.isSuccess else {
            throw PostgresError.refused("setting the group permissions of the clone", "\(exit): \(error)")
        }
    }

    /// Returns the source's tablespaces that are outside its data directory. Each tablespace is cloned to the
    /// same path on this machine.
    private func tablespaces() throws -> [Tablespace] {
        let session: Connection
        do { session = try context.openSession(at: plan.source) } catch {
            guard plan.source.usesSourceRole, !error.isTransient else { throw error }
            // The role of a standby cluster's source may be unable to run queries, so the tablespaces of the
            // local data are assumed. pg_basebackup writes any other tablespace to its original path, if that
            // path is empty.
            return try Tablespace.linked(from: instance.dataDirectory)
        }
        let rows = try session.query(
            """
            select oid, pg_tablespace_location(oid) from pg_tablespace
            where pg_tablespace_location(oid) like '/%' order by oid
            """, until: .after(.seconds(15)))
        return rows.cells.compactMap { row in
            guard let oid = row[0], let path = row[1] else { return nil }
            return Tablespace(oid: oid, path: path)
        }
    }

    /// Throws if a tablespace directory already holds files that none of this node's current or kept data
    /// directories links to. Such files must not be replaced, because they may belong to another Postgres on
    /// this machine, or to the source itself.
    private func checkTablespaces(_ spaces: [Tablespace], _ version: String) throws {
        let directories = [
            instance.dataDirectory, instance.previousDirectory, instance.unfinishedDirectory,
            RewindTarget(instance: instance).path,
        ]
        let own = Set(try directories.flatMap(Tablespace.linked).map(\.path))
        for space in spaces where !own.contains(space.path) {
            guard let held = try Tablespace.contents(space.path, version: version).first else { continue }
            throw PostgresError.refused(
                doing,
                "the tablespace directory \(space.path) on this machine already holds \(held). This node's "
                    + "data does not use those files: if no other server uses them, move them away"
            )
        }
    }

    /// Saves the old data directory's diverged WAL, which is the WAL that is not part of the cluster's
    /// timeline history. The clone continues if saving fails, because the cluster needs this member. The
    /// whole old directory is then kept instead.
    ///
    /// - Returns: false if saving failed, or if it is unknown which part of the WAL has diverged.
    private func saveDiverged() throws -> Bool {
        if DataDirectory.isAbsent(instance) { return true }
        // The marker means that an earlier rewind or clone was interrupted. That attempt saved the WAL before
        // it changed the data.
        if try Files.isPresent(instance.tornMarker) { return true }
        guard plan.divergence != nil || plan.isStray else { return !isOnUnknownTimeline }
        do {
            let control = try ControlData.read(instance)
            guard let divergence = try plan.divergence ?? divergenceOfManualPromotion(control) else {
                return false
            }
            let store = DivergedWAL(instance: instance, segmentBytes: control.segmentBytes)
            let saved = try store.save(divergence, of: plan.member)
            context.note(saved.note)
            return saved.isSaved
        } catch {
            context.note(
                "the clone continues, and the old data directory will be kept if there is room. This "
                    + "member's diverged WAL (writes that the primary does not have) could not be saved "
                    + "separately: \(error)")
            return false
        }
    }

    /// Whether the old data's WAL ends on a timeline that is not part of the cluster's history. The result is
    /// false for data that is damaged or belongs to another database system.
    private var isOnUnknownTimeline: Bool {
        guard let history = plan.configuration.history, let control = try? ControlData.read(instance),
            control.systemIdentifier == plan.systemIdentifier
        else { return false }
        do {
            return !history.contains(try context.wal.forks(after: control).last?.child ?? control.timeline)
        } catch {
            context.note("the old data directory will be kept, because its timeline can't be read: \(error)")
            return true
        }
    }

    /// Returns the range of diverged WAL in a data directory that somebody promoted by hand, which is the
    /// whole timeline that the promotion began.
    ///
    /// The result is nil if the current timeline has no history file. That is the case for a primary that was
    /// started by hand on an old timeline, whose own WAL cannot be distinguished from the cluster's. It is
    /// nil too after a reset of the WAL, which then lacks changes that the data files have.
    private func divergenceOfManualPromotion(_ control: ControlData) throws -> WALDivergence? {
        guard let branch = try context.wal.history(control.timeline)?.branches.last,
            try context.wal.origin(segmentBytes: control.segmentBytes) ?? .zero <= branch.left
        else { return nil }
        let newest =
            try Files.list(context.wal.path)
            .compactMap { WALNames.segment($0, segmentBytes: control.segmentBytes) }
            .filter { $0.timeline == control.timeline }.map(\.number).max() ?? 0
        return WALDivergence(
            fork: WALPosition(timeline: branch.timeline, lsn: branch.left),
            end: WALPosition(timeline: control.timeline, lsn: LSN((newest + 1) * control.segmentBytes)))
    }

    /// Throws unless the source has the cluster's system identifier and the major version of the local
    /// binaries. `checkBackup` checks the identifier again in the finished backup, because another cluster's
    /// data must never replace this member's data.
    private func checkSource() throws {
        let session = try plan.source.replicationSession(from: instance, until: .after(.seconds(15)))
        let row = try session.command("IDENTIFY_SYSTEM", until: .after(.seconds(15))).first ?? []
        guard let text = row.first, let system = text.flatMap({ UInt64($0) }) else {
            throw PostgresError.refused(
                doing, "the server to clone from did not report its system identifier")
        }
        guard system == plan.systemIdentifier else {
            throw PostgresError.refused(
                doing,
                "the server to clone from has system identifier \(system), "
                    + "but this cluster has \(plan.systemIdentifier)"
            )
        }
        let theirs = String(session.version.major)
        let ours = try DataDirectory.binaryVersion(instance)
        guard theirs == ours else {
            throw PostgresError.refused(
                doing,
                "the server to clone from runs Postgres \(theirs), but the binaries in "
                    + "\(instance.binDirectory) are version \(ours)"
            )
        }
    }

    /// Returns the size in bytes of the source's data directory without WAL, plus the size of the tablespaces
    /// in `spaces`.
    ///
    /// The query lists the files with the functions that pg_rewind uses, because the replication role has no
    /// permission to ask for the size of a tablespace.
    static func bytes(of source: Upstream, with spaces: [Tablespace], in context: OperationContext) throws
        -> UInt64
    {
        let session = try context.openSession(at: source)
        let question = SourceFileQueries.size(major: session.version.major, tablespaces: spaces.map(\.oid))
        var bytes: UInt64 = 0
        try session.stream(question, until: context.cancellation) { piece in
            guard piece.commandTag == nil, let sum = piece.cells[0] else { return }
            bytes = UInt64(String(decoding: sum, as: UTF8.self)) ?? 0
        }
        return bytes
    }

    /// Makes sure that the disk has room for a clone of `bytes` bytes, or throws.
    ///
    /// Normally the old data directory is kept until the clone is valid. If the disk cannot hold both, the
    /// old directory is removed first, provided that the source has no damaged pages and that the clone then
    /// fits.
    private func makeRoom(
        for bytes: UInt64, in parent: String, _ version: String, reusing restorer: RepositoryClone?,
        checksSource: Bool
    ) throws {
        let walPath = try WALStorage(instance: instance).wanted
        // WAL that filled the disk last time counts for one attempt only: the source may write less later.
        let walBytes = context.verified.takeCloneWAL()
        let needed = bytes + Self.spareBytes + (walPath == nil ? walBytes : 0)
        let total = try Files.space(at: parent).total
        let needs =
            [(parent, needed)]
            + (walPath.map { [($0, WALStorage.spareBytes + walBytes)] } ?? [])
        func shortage(withoutData: Bool = false) throws -> PostgresError? {
            for (path, bytes) in needs {
                let free = try Files.freeBytes(at: path)
                let freed = withoutData ? DiskContents(of: instance, onDiskOf: path).dataBytes : 0
                if free + freed >= bytes { continue }
                return .refused(
                    doing,
                    "the clone needs \(bytes.byteSize) in \(path), where only \(free.byteSize) are free")
            }
            return nil
        }
        if try shortage() == nil { return try restorer?.reuseTables(moving: false) ?? () }
        guard total >= needed else {
            throw PostgresError.refused(
                doing,
                "the clone needs \(needed.byteSize) in \(parent), but the whole disk has only "
                    + "\(total.byteSize)"
            )
        }
        let previous = PreviousDataDirectory(instance: instance)
        let isWhole = try !DataDirectory.isAbsent(instance) && !Files.isPresent(instance.tornMarker)
        func requireRoomInItsPlace() throws {
            if isWhole, let error = try shortage(withoutData: true) { throw error }
        }
        if try !previous.exists { try requireRoomInItsPlace() }
        // A restore from the repository that fails falls back to a base backup of the damaged source.
        if checksSource || plan.isSourceDamaged, try isWhole || previous.exists {
            try baseBackup.requireUndamagedSource()
        }
        context.note(
            "there is no room for the old data directory and the clone together, so the old data directory "
                + "is being removed first")
        try previous.remove(version: version)
        if try shortage() != nil, !DataDirectory.isAbsent(instance) {
            try requireRoomInItsPlace()
            try installer.markTorn()
            for directory in [instance.dataDirectory, RewindTarget(instance: instance).path] {
                try Tablespace.discard(of: directory, staying: nil, version: version)
            }
            try restorer?.reuseTables(moving: true)
            try installer.removeData()
            // The tables were moved into the clone and still use their space, so the check below would fail.
            if restorer != nil { return }
        }
        if let error = try shortage() { throw error }
        try restorer?.reuseTables(moving: false)
    }

    /// Verifies the system identifier of the finished backup, marks the backup as a standby, and removes the
    /// files that describe only the source.
    private func checkBackup() throws {
        let directory = instance.unfinishedDirectory
        let system = try ControlData.read(instance, directory: directory).systemIdentifier
        guard system == plan.systemIdentifier else {
            throw PostgresError.refused(
                doing,
                "the base backup has system identifier \(system), but this cluster has "
                    + "\(plan.systemIdentifier)")
        }
        // With `standby.signal`, the new directory cannot start as a primary, even if a later step fails.
        try Files.replaceDurably(directory + "/standby.signal", [])
        let theirs = [
            "matriarch.founding", "matriarch_upstream.conf", SlotCopyRegistry.fileName, "recovery.signal",
            ClusterSettingsFile.provenName,
        ]
        for name in theirs { try Files.removeDurably("\(directory)/\(name)") }
        try Files.removeTree("\(directory)/\(SlotFiles.fetchedName)")
    }
}
