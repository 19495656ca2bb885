internal import Platform
internal import Postgres

/// What Patroni or repmgr has to do with a data directory that is adopted.
struct FormerManager {
    /// The instance with the data directory at its present path.
    let old: PostgresInstance
    /// Who was connected when this value was made; nil if Postgres was stopped or refused the login.
    private let sessions: ManagerSessions?
    private let loadsRepmgr: Bool
    /// Those that have left traces in the directory.
    private let managers: [Manager]
    private let patroni: PatroniState?

    /// Make it while Postgres still runs, and keep it for `tidy`: only sessions tell the slot of a Patroni
    /// member from that of a user for certain.
    ///
    /// - Parameter assigned: what the old settings files say.
    init(old: PostgresInstance, session: Connection?, assigned: [String: String]) throws {
        self.old = old
        sessions = try session.map(ManagerSessions.init)
        loadsRepmgr = ManagerSettings.loadsRepmgr(assigned)
        patroni = try PatroniState(old)
        let hasRepmgr =
            try loadsRepmgr || assigned["primary_slot_name"]?.hasPrefix("repmgr_slot_") == true
            || SlotFiles(instance: old).present().contains(where: Self.isRepmgrSlot)
        managers = (patroni == nil ? [] : [.patroni]) + (hasRepmgr ? [.repmgr] : [])
    }

    /// Changes nothing, and works whether Postgres runs or not.
    ///
    /// - Returns: why the directory can't be adopted now, each with its remedy.
    func obstacles() throws -> [String] {
        let processes = try ManagerProcess.all(managing: old.dataDirectory, suspected: managers)
        if !processes.isEmpty { return processes.map(\.obstacle) }
        if let sessions, !sessions.managers.isEmpty {
            return sessions.managers.map { manager, client in
                "\(manager.daemon) is still connected to this Postgres from \(client): \(manager.remedy)"
            }
        }
        // A Patroni that is not paused stops its Postgres when it ends, so a standby that runs has one.
        guard let patroni, !patroni.isPaused, !isStandby, Postmaster.find(old) != nil,
            sessions?.hasStandbys != false
        else { return [] }
        return [
            "Patroni is not paused, so a Patroni on another machine would promote a standby. If Patroni "
                + "still runs on any machine, start it here again, then \(Manager.patroni.remedy). "
                + "If Patroni is already stopped on every machine, just stop Postgres here yourself. "
                + "In both cases, run adopt again afterwards"
        ]
    }

    /// Changes nothing, and works whether Postgres runs or not.
    ///
    /// - Returns: what `tidy` will do, and warnings, in sentences for the operator.
    func leftovers() throws -> [String] { managers.isEmpty ? [] : try plans() + warnings() }

    /// Postgres is stopped, and all its settings are in the data directory's postgresql.conf and auto.conf.
    func tidy() throws {
        if managers.isEmpty { return }
        let slots = try slots()
        if isStandby {
            for name in slots.members + slots.copies { try FormerSlots(instance: old).remove(name) }
        } else {
            try FormerSlots(instance: old).mark(slots.members, certain: slots.certain)
        }
        try ManagerSettings.tidy(old)
    }

    /// Moves Patroni's files to the originals of the adoption. That comes last: until the adoption is
    /// complete, the old postgresql.conf may be read again, and it includes one of them.
    static func setFilesAside(in old: PostgresInstance) throws {
        let first = old.data(OriginalFiles.name)
        guard Files.isDirectory(first), let patroni = try PatroniState(old) else { return }
        let newest = (2...).lazy.map { "\(first).\($0)" }.prefix(while: Files.exists).reduce(first) { $1 }
        for name in patroni.files { try Files.renameDurably(old.data(name), to: "\(newest)/\(name)") }
        try Files.syncDirectory(old.dataDirectory)
    }

    private var isStandby: Bool { Files.exists(old.standbySignal) }

    // MARK: slots

    private struct Slots {
        /// The physical slots of the manager's standbys.
        var members: [String] = []
        /// Those of `members` that can't be a user's, with the names of their standbys.
        var certain: [String: String] = [:]
        /// On a standby, Patroni's copies of logical slots.
        var copies: [String] = []
        /// Patroni's permanent slots.
        var permanent: [String] = []
    }

    private static func isRepmgrSlot(_ slot: SlotState) -> Bool {
        !slot.isLogical && slot.name.wholeMatch(of: /repmgr_slot_[0-9]+/) != nil
    }

    private func slots() throws -> Slots {
        var found = Slots()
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

    // MARK: sentences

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
                "Patroni's files are moved to the subdirectory \(OriginalFiles.name) of the data "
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
