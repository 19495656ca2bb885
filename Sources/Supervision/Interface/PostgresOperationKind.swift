/// The kinds of operation (`PostgresOrder`) that the agent performs on the local Postgres, without their
/// parameters. The raw value is the name of the operation.
public enum PostgresOperationKind: String, CaseIterable, Sendable {
    case initialize
    case startStandby = "start-standby"
    case startPrimary = "start-primary"
    case stop
    case freeze
    case follow
    case compareWAL = "compare-wal"
    case rereadWAL = "reread-wal"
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

    /// A queue in which operations run. Each lane runs one operation at a time, concurrently with the other
    /// lanes.
    public enum ExecutionLane: CaseIterable, Sendable {
        case foreground
        case background
        /// Checkpoints have their own lane, because they may take minutes and must not delay operations in
        /// the other lanes.
        case checkpoint
        /// WAL archiving has its own lane, because the archive may hang and must not delay other operations.
        case archive
        /// The lane for the steps of a major upgrade that run while Postgres is up. These steps may take
        /// hours.
        case upgrade
        /// The lane for queries to the other site of a standby-cluster pair, whose hosts may never answer.
        case partner

        /// Whether a job in this lane may fail merely because the local Postgres is being stopped beside it.
        var isInterruptedByStop: Bool {
            switch self {
            case .background, .checkpoint, .archive, .upgrade: true
            case .foreground, .partner: false
            }
        }

        /// Whether the progress reports of a job in this lane are stored and logged as events.
        var reportsProgress: Bool {
            switch self {
            case .foreground, .checkpoint, .upgrade: true
            case .background, .archive, .partner: false
            }
        }

        /// Whether the notes of a job in this lane are logged as events.
        var recordsNotes: Bool {
            switch self {
            case .foreground, .background, .archive, .upgrade: true
            case .checkpoint, .partner: false
            }
        }
    }

    public var lane: ExecutionLane {
        switch self {
        case .initialize, .startStandby, .startPrimary, .stop, .freeze, .follow, .promote, .clone, .rewind,
            .fetchWAL, .convert, .relink, .install, .undoUpgrade, .drain, .compareWAL, .rereadWAL:
            .foreground
        case .configure, .tendSlots, .fetchSlots: .background
        case .checkpoint, .makeRoom, .surveySource, .prepareClients: .checkpoint
        case .archive: .archive
        case .askPartner: .partner
        case .prepareUpgrade, .tendUpgrade, .tidyUpgrade: .upgrade
        }
    }

    /// A phrase that describes the operation in a message. It fits both "pg1 is …" and "… failed".
    var activity: String {
        switch self {
        case .initialize: "preparing the data directory"
        case .startStandby: "starting Postgres as a standby"
        case .startPrimary: "starting Postgres as the primary"
        case .stop: "stopping Postgres"
        case .freeze: "stopping replication"
        case .follow: "starting replication"
        case .rereadWAL: "restarting Postgres to read its WAL again"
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

extension PostgresOperation {
    public var kind: PostgresOperationKind {
        switch self {
        case .initialize: .initialize
        case .startStandby: .startStandby
        case .startPrimary: .startPrimary
        case .stop: .stop
        case .freeze: .freeze
        case .follow: .follow
        case .rereadWAL: .rereadWAL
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

    /// The server that a clone, rewind or WAL fetch copies from, or whose timeline history the operation
    /// follows. It is nil for all other operations.
    public var source: Upstream? {
        switch self {
        case .clone(let plan): plan.source
        case .rewind(let plan): plan.source
        case .fetchWAL(let plan): plan.source
        case .initialize, .startStandby, .startPrimary, .stop, .freeze, .follow, .promote, .configure,
            .tendSlots, .fetchSlots, .checkpoint, .archive, .makeRoom, .upgrade, .surveySource, .clients,
            .compareWAL, .rereadWAL:
            nil
        }
    }
}
