/// The kinds of `PostgresOrder`, without their plans. The raw value is the name of the order.
public enum OrderKind: String, CaseIterable, Sendable {
    case initialize
    case startStandby = "start-standby"
    case startPrimary = "start-primary"
    case stop
    case freeze
    case follow
    case compareWAL = "compare-wal"
    case promote
    case clone
    case rewind
    case fetchWAL = "fetch-wal"
    case configure
    case tendSlots = "tend-slots"
    case fetchSlots = "fetch-slots"
    case checkpoint
    case prepareClients = "prepare-clients"
    case drain
    case archive
    case makeRoom = "make-room"
    case surveySource = "survey-source"
    case askPartner = "ask-partner"
    case prepareUpgrade = "prepare-upgrade"
    case convert
    case relink
    case install
    case undoUpgrade = "undo-upgrade"
    case tendUpgrade = "tend-upgrade"
    case tidyUpgrade = "tidy-upgrade"

    /// Each lane runs one order at a time, beside those of the other lanes.
    public enum Lane: Sendable {
        case foreground
        case background
        /// A checkpoint may take minutes, and no other order waits for it.
        case checkpoint
        /// Nor does any wait for the WAL archive, which may hang.
        case archive
        /// The work of a major upgrade beside a running Postgres, which may take hours.
        case upgrade
        /// The questions to the partner site, whose hosts may be silent for ever.
        case partner
    }

    public var lane: Lane {
        switch self {
        case .initialize, .startStandby, .startPrimary, .stop, .freeze, .follow, .promote, .clone, .rewind,
            .fetchWAL, .convert, .relink, .install, .undoUpgrade, .drain, .compareWAL:
            .foreground
        case .configure, .tendSlots, .fetchSlots: .background
        case .checkpoint, .makeRoom, .surveySource, .prepareClients: .checkpoint
        case .archive: .archive
        case .askPartner: .partner
        case .prepareUpgrade, .tendUpgrade, .tidyUpgrade: .upgrade
        }
    }

    /// The order in a message: it fits "pg1 is …" and "… failed".
    var activity: String {
        switch self {
        case .initialize: "preparing the data directory"
        case .startStandby: "starting Postgres as a standby"
        case .startPrimary: "starting Postgres as the primary"
        case .stop: "stopping Postgres"
        case .freeze: "stopping replication"
        case .follow: "starting replication"
        case .compareWAL: "comparing its WAL with that of the upstream server"
        case .promote: "promoting Postgres"
        case .clone: "cloning the data directory"
        case .rewind: "rewinding the data directory"
        case .fetchWAL: "fetching WAL"
        case .configure: "configuring Postgres"
        case .tendSlots: "maintaining the replication slots"
        case .fetchSlots: "copying the logical slots"
        case .checkpoint: "running a checkpoint"
        case .prepareClients: "preparing client sessions for the shutdown"
        case .drain: "draining sessions"
        case .archive: "archiving WAL"
        case .makeRoom: "freeing disk space"
        case .surveySource: "checking the source cluster"
        case .askPartner: "checking the other site"
        case .prepareUpgrade: "preparing the upgrade"
        case .convert: "running pg_upgrade"
        case .relink: "linking its data files for the new PostgreSQL version"
        case .install: "switching to the new PostgreSQL version"
        case .undoUpgrade: "reverting to the data from before the upgrade"
        case .tendUpgrade:
            "finishing the major upgrade (planner statistics and backup repository)"
        case .tidyUpgrade: "removing the upgrade's files"
        }
    }
}

extension PostgresOrder {
    public var kind: OrderKind {
        switch self {
        case .initialize: .initialize
        case .startStandby: .startStandby
        case .startPrimary: .startPrimary
        case .stop: .stop
        case .freeze: .freeze
        case .follow: .follow
        case .compareWAL: .compareWAL
        case .promote: .promote
        case .clone: .clone
        case .rewind: .rewind
        case .fetchWAL: .fetchWAL
        case .configure: .configure
        case .tendSlots: .tendSlots
        case .fetchSlots: .fetchSlots
        case .checkpoint: .checkpoint
        case .clients(let step): step.kind
        case .archive: .archive
        case .makeRoom: .makeRoom
        case .surveySource(let plan): plan.purpose == .partner ? .askPartner : .surveySource
        case .upgrade(let plan): plan.step.kind
        }
    }

    public var name: String { kind.rawValue }

    /// The member from which, or after whose history, the order changes the data directory.
    public var source: Upstream? {
        switch self {
        case .clone(let plan): plan.source
        case .rewind(let plan): plan.source
        case .fetchWAL(let plan): plan.source
        case .initialize, .startStandby, .startPrimary, .stop, .freeze, .follow, .promote, .configure,
            .tendSlots, .fetchSlots, .checkpoint, .archive, .makeRoom, .upgrade, .surveySource, .clients,
            .compareWAL:
            nil
        }
    }
}
