internal import Platform
internal import Supervision

/// Replaces the data directory by a base backup of another member (protocol: Rejoining).
struct Clone {
    let plan: ClonePlan
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }
    private var installer: CloneInstaller { CloneInstaller(context: context) }
    private var baseBackup: BaseBackup { BaseBackup(plan: plan, context: context, doing: doing) }
    private var doing: String { "copying \(plan.source.member)" }

    /// Room for the WAL that is streamed beside the base backup, and some reserve.
    static let spareBytes: UInt64 = 512 << 20

    func run() throws {
        try context.requireStopped(doing)
        try DataDirectory.checkReplaceable(instance)
        try ClosedStandby(instance: instance).forget()
        if instance.holdsAdoptedPrimary {
            let directory = instance.dataDirectory
            throw PostgresError.refused(
                doing,
                "\(directory) holds data from an unfinished adoption (`matriarch adopt`). A clone does not "
                    + "overwrite this data: move the directory away")
        }
        // Nobody else may start Postgres in the old directory, or change it, meanwhile.
        if Files.isDirectory(instance.dataDirectory) {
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
        let isNew = DataDirectory.isAbsent(instance) && !Files.exists(instance.keptDirectory + "/PG_VERSION")
        if !plan.source.isBorrowed {
            try CloneNeeds(plan: plan, context: context, isFirstClone: isNew).wait(doing)
        }
        try context.cancellation.check(doing)
        // This comes first, because making room may remove the old data.
        let isSaved = saveDiverged()
        try OwnFiles(instance: instance).recoverKept()
        let previous = PreviousData(instance: instance)
        try previous.finishTaking()
        try previous.setAsideIfKept()
        let isForeign = isForeign(version)
        let spaces = try tablespaces()
        try checkTablespaces(spaces, version)
        if let message = try WALStorage(instance: instance).claim() { context.note(message) }
        let isResumed = plan.backup != nil && RepositoryClone.canResume(instance)
        if !isResumed { try installer.removeUnfinished(spaces) }
        let parent = Files.directory(of: instance.dataDirectory)
        let beside = spaces.filter { $0.sharesDisk(with: parent) }
        let bytes = plan.source.isBorrowed ? 0 : try Self.bytes(of: plan.source, with: beside, in: context)
        let restorer = plan.backup.flatMap {
            bytes < $0.leastBytes && !isResumed
                ? nil : RepositoryClone(backup: $0, source: plan.source, context: context)
        }
        if let why = plan.whyNoBackup { noteFallback(why) }
        let isReused = restorer != nil && !isForeign && Files.isDirectory(instance.data("base"))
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
        guard !isSaved, previous.exists else { return }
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
        if !plan.source.isBorrowed { try fetchLinkedSettings(areLinks: !isRestored) }
        try grantGroupAccess(spaces)
        try RepositoryClone.forbidResuming(instance)
    }

    /// - Returns: false when the source must give a base backup after all.
    private func restore(by restorer: RepositoryClone, _ spaces: [Tablespace]) throws -> Bool {
        do {
            try restorer.restore(spaces, walStaging: installer.walStaging)
            try checkBackup()
            return true
        } catch {
            try context.cancellation.check(doing)
            // The restored files are not given up for a source that is gone.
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

    /// After a major upgrade or its rollback: sets data of another version aside, and takes the cluster's
    /// programs. The member's own settings stay.
    private func change(to programs: PostgresPrograms) throws {
        let (wanted, present) = (String(programs.major), try? DataDirectory.version(instance))
        if present ?? wanted == wanted, try DataDirectory.binaryVersion(instance) == wanted { return }
        let directory = try instance.find(programs)
        let previous = PreviousData(instance: instance)
        try previous.finishTaking()
        if let present, !Files.exists(instance.tornMarker) {
            try previous.remove(version: present)
            try previous.take()
        }
        try instance.changeVersion(to: programs.major, programs: directory)
        context.verified.forgetData()
        context.note("this member now uses PostgreSQL \(wanted) in \(directory)")
    }

    /// Whether the data here is of another system or major version, whose configuration does not count.
    private func isForeign(_ version: String) -> Bool {
        guard (try? DataDirectory.version(instance)) == version else { return true }
        return (try? ControlData.read(instance).systemIdentifier).map { $0 != plan.systemIdentifier }
            ?? false
    }

    private func fetchLinkedSettings(areLinks: Bool) throws {
        let session = try context.openSession(at: plan.source)
        let fetched = try LinkedSettings(source: session, backup: instance.unfinishedDirectory).fetch()
        guard areLinks, !fetched.isEmpty, DataDirectory.isAbsent(instance) else { return }
        context.note(
            "some configuration files are symbolic links on \(plan.source.member), but plain copies "
                + "on this member. The copies will miss later changes to the links' targets. Create the "
                + "same links on this member: \(fetched.joined(separator: ", "))")
    }

    /// A base backup has the permissions of its source, and backup tools here may read as the group.
    private func grantGroupAccess(_ spaces: [Tablespace]) throws {
        guard !DataDirectory.isAbsent(instance), try Files.mode(of: instance.dataDirectory) & 0o040 != 0,
            try Files.mode(of: instance.unfinishedDirectory) & 0o040 == 0
        else { return }
        let data = try PostgresFiles.names(in: instance.unfinishedDirectory, as: "") + ["PG_VERSION"]
        // chmod follows the links among its arguments, as pg_wal may be one, and no others.
        let paths = data.map { "\(instance.unfinishedDirectory)/\($0)" } + spaces.map(\.staging)
        let (exit, _, error) = try ChildProcess.run(
            "/bin/chmod", ["-R", "g+rX"] + paths, until: .after(.seconds(3600)))
        guard exit.isSuccess else {
            throw PostgresError.refused("setting the group permissions of the clone", "\(exit): \(error)")
        }
    }

    /// The source's tablespaces outside its data directory. They are cloned to the same paths here.
    private func tablespaces() throws -> [Tablespace] {
        let session: Connection
        do { session = try context.openSession(at: plan.source) } catch {
            guard plan.source.isBorrowed, !error.isTransient else { throw error }
            // pg_basebackup writes other tablespaces to their own paths, if those are empty.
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

    /// Existing content of a tablespace is replaced only if this node's current or kept data links to it.
    /// Otherwise it may belong to another Postgres on this machine, or to the source itself.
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

    /// Saves the WAL of the old directory that is not part of the cluster's history. The clone goes on if
    /// this fails: the member is needed, and the old directory is kept instead.
    ///
    /// - Returns: false after a failure, and when nobody knows which WAL that is.
    private func saveDiverged() -> Bool {
        guard plan.divergence != nil || plan.isStray, !DataDirectory.isAbsent(instance) else { return true }
        // The WAL was saved before the data was torn.
        if Files.exists(instance.tornMarker) { return true }
        do {
            let control = try ControlData.read(instance)
            guard let divergence = try plan.divergence ?? writtenByHand(control) else { return false }
            let store = DivergedWAL(instance: instance, segmentBytes: control.segmentBytes)
            context.note(try store.save(divergence, of: plan.member))
            return true
        } catch {
            context.note(
                "the clone continues, and the old data directory will be kept if there is room. This "
                    + "member's diverged WAL (writes that the primary does not have) could not be saved "
                    + "separately: \(error)")
            return false
        }
    }

    /// Returns the whole timeline that a manual promotion began. It returns nil for a primary that was
    /// started on an old timeline, whose own WAL cannot be told from the rest.
    private func writtenByHand(_ control: ControlData) throws -> Divergence? {
        guard let branch = context.wal.history(control.timeline)?.branches.last else { return nil }
        let newest =
            try Files.list(context.wal.path)
            .compactMap { WALNames.segment($0, segmentBytes: control.segmentBytes) }
            .filter { $0.timeline == control.timeline }.map(\.number).max() ?? 0
        return Divergence(
            fork: Position(timeline: branch.timeline, lsn: branch.left),
            end: Position(timeline: control.timeline, lsn: LSN((newest + 1) * control.segmentBytes)))
    }

    /// Checks the source's system identifier and version. The identifier is checked again in the backup,
    /// because another system's data must never replace ours.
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

    /// The size of the source's data directory without WAL, plus these tablespaces.
    ///
    /// The files are listed as pg_rewind does it, because the replication role may not ask for a tablespace's
    /// size.
    static func bytes(of source: Upstream, with spaces: [Tablespace], in context: OperationContext) throws
        -> UInt64
    {
        let session = try context.openSession(at: source)
        let question = SourceFiles.size(major: session.version.major, tablespaces: spaces.map(\.oid))
        var bytes: UInt64 = 0
        try session.stream(question, until: context.cancellation) { piece in
            guard piece.commandTag == nil, let sum = piece.cells[0] else { return }
            bytes = UInt64(String(decoding: sum, as: UTF8.self)) ?? 0
        }
        return bytes
    }

    /// The old directory is kept until the clone is valid. Where both do not fit, the old one is removed
    /// first, if the source is sound and the clone fits then.
    private func makeRoom(
        for bytes: UInt64, in parent: String, _ version: String, reusing restorer: RepositoryClone?,
        checksSource: Bool
    ) throws {
        let walPath = WALStorage(instance: instance).wanted
        // It counts for one attempt, since the source may write less by the one after it.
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
        let previous = PreviousData(instance: instance)
        let isWhole = !DataDirectory.isAbsent(instance) && !Files.exists(instance.tornMarker)
        func requireRoomInItsPlace() throws {
            if isWhole, let error = try shortage(withoutData: true) { throw error }
        }
        if !previous.exists { try requireRoomInItsPlace() }
        // A restore that fails is followed by a base backup.
        if checksSource || plan.isSourceDamaged, isWhole || previous.exists {
            try baseBackup.requireSoundSource()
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
            // The tables have taken their room along.
            if restorer != nil { return }
        }
        if let error = try shortage() { throw error }
        try restorer?.reuseTables(moving: false)
    }

    private func checkBackup() throws {
        let directory = instance.unfinishedDirectory
        let system = try ControlData.read(instance, directory: directory).systemIdentifier
        guard system == plan.systemIdentifier else {
            throw PostgresError.refused(
                doing,
                "the base backup has system identifier \(system), but this cluster has "
                    + "\(plan.systemIdentifier)")
        }
        // Whatever happens from here on, this directory cannot start as a primary.
        try Files.replaceDurably(directory + "/standby.signal", [])
        let theirs = [
            "matriarch.founding", "matriarch_upstream.conf", SlotRecord.fileName, "recovery.signal",
            ClusterSettingsFile.provenName,
        ]
        for name in theirs { try Files.removeDurably("\(directory)/\(name)") }
        try Files.removeTree("\(directory)/\(SlotFiles.fetchedName)")
    }
}
