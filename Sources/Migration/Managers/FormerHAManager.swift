internal import Platform
internal import Postgres

/// Detects whether Patroni or repmgr manages the data directory that `matriarch adopt` takes over. It
/// prevents two HA managers from running at once, and cleans up what the previous manager leaves behind.
struct FormerHAManager {
    /// The Postgres instance whose data directory is the path at which the data is before the adoption.
    let old: PostgresInstance
    /// The managers and standbys that were connected to Postgres when this value was created; nil if Postgres
    /// was stopped or refused the login.
    private let sessions: HAManagerSessions?
    private let loadsRepmgr: Bool
    /// The HA managers that have left files, settings or replication slots in the data directory.
    private let managers: [HAManagerKind]
    private let patroni: PatroniState?

    /// Inspects the data directory and the server's sessions. Create this value while Postgres is still
    /// running, and keep it for `tidy`. Only the sessions show for certain whether a replication slot belongs
    /// to a Patroni member or to a user.
    ///
    /// - Parameter assigned: The parameter values from the old server's configuration.
    init(old: PostgresInstance, session: Connection?, assigned: [String: String]) throws {
        self.old = old
        sessions = try session.map(HAManagerSessions.init)
        loadsRepmgr = HAManagerSettingsCleanup.loadsRepmgr(assigned)
        patroni = try PatroniState(old)
        let hasRepmgr =
            try loadsRepmgr || assigned["primary_slot_name"]?.hasPrefix("repmgr_slot_") == true
            || SlotFiles(instance: old).present().contains(where: Self.isRepmgrSlot)
        managers = (patroni == nil ? [] : [.patroni]) + (hasRepmgr ? [.repmgr] : [])
    }

    /// Returns the reasons why a running HA manager prevents the adoption, each with its remedy. The call
    /// changes nothing, and works whether or not Postgres is running.
    func obstacles() throws -> [String] {
        let processes = try HAManagerProcess.all(managing: old.dataDirectory, suspected: managers)
        if !processes.isEmpty { return processes.map(\.obstacle) }
        if let sessions, !sessions.managers.isEmpty {
            return sessions.managers.map { manager, client in
                "\(manager.daemon) is still connected to this Postgres from \(client): \(manager.remedy)"
            }
        }
        // A standby needs no further check. A Patroni that is not paused stops its Postgres when it exits, so
        // if the standby is running, its Patroni would have been found above.
        guard let patroni, !patroni.isPaused, !isStandby, Postmaster.find(old) != nil,
            sessions?.hasStandbys != false
        else { return [] }
        return [
            "Patroni is not paused, so a Patroni on another machine would promote a standby. If Patroni "
                + "still runs on any machine, start it here again, then \(HAManagerKind.patroni.remedy). "
                + "If Patroni is already stopped on every machine, just stop Postgres here yourself. "
                + "In both cases, run adopt again afterwards"
        ]
    }

    /// Returns messages for the operator: what `tidy` will do, and any warnings. The call changes nothing,
    /// and works whether or not Postgres is running.
    func leftovers() throws -> [String] { managers.isEmpty ? [] : try plans() + warnings() }

    /// Removes the previous manager's settings. On a standby it also drops that manager's replication slots,
    /// and on a primary it marks them for the agent to drop later.
    ///
    /// Postgres must be stopped, and all its settings must already be in the data directory's postgresql.conf
    /// and postgresql.auto.conf.
    func tidy() throws {
        if managers.isEmpty { return }
        let slots = try slots()
        if isStandby {
            for name in slots.members + slots.copies { try PreviousManagerSlots(instance: old).remove(name) }
        } else {
            try PreviousManagerSlots(instance: old).mark(slots.members, certain: slots.certain)
        }
        try HAManagerSettingsCleanup.tidy(old)
    }

    /// Moves Patroni's files into the directory in which the adoption saved the original configuration. This
    /// must happen after the adoption's other changes. Until then, a repeated run may read the old
    /// postgresql.conf again, which includes one of these files.
    static func setFilesAside(in old: PostgresInstance) throws {
        let first = old.data(SavedOriginalConfigFiles.name)
        guard Files.isDirectory(first), let patroni = try PatroniState(old) else { return }
        let newest = (2...).lazy.map { "\(first).\($0)" }.prefix(while: Files.exists).reduce(first) { $1 }
        for name in patroni.files { try Files.renameDurably(old.data(name), to: "\(newest)/\(name)") }
        try Files.syncDirectory(old.dataDirectory)
    }

    private var isStandby: Bool { Files.exists(old.standbySignal) }

    // MARK: Replication slots

    /// The names of the data directory's replication slots, grouped by what the previous HA manager used them
    /// for.
    private struct ClassifiedSlots {
        /// The physical slots that the HA manager created, or may have created, for its standbys.
        var members: [String] = []
        /// The slots in `members` that certainly belong to the HA manager and not to a user. Each maps to the
        /// name of its standby.
        var certain: [String: String] = [:]
        /// The copies of the primary's logical slots that Patroni keeps on a standby. The list is empty on a
        /// primary.
        var copies: [String] = []
        /// The permanent slots that are declared in Patroni's configuration.
        var permanent: [String] = []
    }

    private static func isRepmgrSlot(_ slot: SlotState) -> Bool {
        !slot.isLogical && slot.name.wholeMatch(of: /repmgr_slot_[0-9]+/) != nil
    }

    private func slots() throws -> ClassifiedSlots {
        var found = ClassifiedSlots()
        for slot in try SlotFiles(instance: old).present().sorted(by: { $0.name < $1.name }) {
            let reader = sessions?.readers[slot.name].map(PatroniState.slotName)
            if patroni?.permanentSlots.contains(slot.name) == true {
                if isStandby, slot.isLogical {
                    found.copies.append(slot.name)
                } else {
                    found.permanent.append(slot.name)
                }
            } else if Self.isRepmgrSlot(slot) {
                found.members.append(slot.name)
                found.certain[slot.name] = reader ?? slot.name
            } else if patroni?.mayBeOfMember(slot) == true, reader == nil || reader == slot.name {
                found.members.append(slot.name)
                found.certain[slot.name] = reader
            }
        }
        return found
    }

    // MARK: Messages for the operator

    private func plans() throws -> [String] {
        let slots = try slots()
        let (certain, others) = (
            slots.members.filter { isStandby || slots.certain[$0] != nil },
            slots.members.filter { !isStandby && slots.certain[$0] == nil }
        )
        let fate =
            isStandby
            ? "are dropped" : "are kept until those standbys have joined the cluster, and are then dropped"
        let lists: [(String, [String])] = [
            ("the replication slots that Patroni or repmgr used for standbys \(fate)", certain),
            (
                "these replication slots may belong to Patroni's standbys, so each is kept until a "
                    + "member with the same name has joined the cluster", others
            ),
            (
                "adopt will drop Patroni's copies of these logical slots, and the agent will copy "
                    + "them again. The slots on the primary are not affected",
                slots.copies
            ),
            (
                "Patroni's permanent slots are kept; drop any that nothing reads, because they "
                    + "retain WAL",
                slots.permanent
            ),
            ("adopt removes this library from shared_preload_libraries", loadsRepmgr ? ["repmgr"] : []),
            (
                "Patroni's files are moved to the subdirectory \(SavedOriginalConfigFiles.name) of the data "
                    + "directory",
                patroni?.files ?? []
            ),
        ]
        return lists.filter { !$0.1.isEmpty }.map { "\($0.0): \($0.1.joined(separator: ", "))" }
    }

    private func warnings() throws -> [String] {
        var warnings: [String] = []
        if patroni?.isPaused == false, !isStandby {
            warnings.append(
                "WARNING: Patroni was not paused. If Patroni runs on another machine, it will promote "
                    + "a standby when this Postgres stops, and may have done so already. Before you start "
                    + "matriarchd, make sure that no Patroni runs and that no other server is a primary")
        }
        if managers.contains(.repmgr), !isStandby, sessions == nil {
            warnings.append(
                "WARNING: adopt can't check for a repmgrd on another machine, because adopt is not "
                    + "connected to Postgres. A running repmgrd will promote a standby when this Postgres "
                    + "stops, and may have done so already. Before you start matriarchd, make sure that no "
                    + "repmgrd runs and that no other server is a primary")
        }
        if managers.contains(.repmgr), !isStandby {
            warnings.append(
                "repmgr's extension, database and role are kept. Drop them when all standbys have "
                    + "joined the cluster. `matriarch doctor` prints the commands, usually: drop database "
                    + "repmgr; drop role repmgr")
        }
        return warnings
            + (try managers.flatMap { try $0.enabledUnits() }).map {
                "WARNING: \($0) will start at the next boot. If that service manages this data "
                    + "directory, run: systemctl disable \($0)"
            }
    }
}
