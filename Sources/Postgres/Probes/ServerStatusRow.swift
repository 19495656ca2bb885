internal import Supervision

/// The status of a running Postgres, as returned by a single query that works on both a primary and a
/// standby.
///
/// One query serves both roles because every further query would add a round trip, and the agent polls the
/// status every second.
struct ServerStatusRow {
    var isRecovering: Bool
    var systemIdentifier: UInt64?
    var version: String?
    /// The timeline of the last checkpoint. On a standby, it is the timeline of the last restartpoint.
    var checkpointTimeline: Timeline?
    /// The timeline and LSN up to which a primary has flushed its WAL; nil on a standby.
    var written: WALPosition?
    var received: LSN?
    var replayed: LSN?
    var segmentBytes: UInt64
    /// A lower bound for the timeline that a standby's recovery has reached.
    var recoveryTimeline: Timeline
    /// The upstream server (`host:port`) and the connection string of the walreceiver; nil unless the
    /// walreceiver is streaming.
    var stream: (source: String, conninfo: String)?
    /// The time at which Postgres last loaded its configuration files, as the text that `pg_conf_load_time()`
    /// returns.
    var settingsLoaded: String?
    /// The result of `pg_get_wal_replay_pause_state()`, such as "not paused"; nil on a primary.
    var replayState: String?
    /// Whether any logical replication subscription commits without waiting for the synchronous standbys.
    var hasWeakSubscriptions: Bool
    /// A digest that changes when a logical replication slot of the primary is created, dropped or advanced.
    /// It is nil on a standby, and if there is no logical slot.
    var slotDigest: String?
    var properties: DataProperties
    var clusterSlots: [String]?

    /// The status query. The functions that work only on a primary or only on a standby are inside `case`
    /// expressions, because they raise an error in the other role.
    static let question = """
        select r.recovering, s.system_identifier, current_setting('server_version'), c.timeline_id,
               p.lsn, case when not r.recovering then left(pg_walfile_name(p.lsn), 8) end,
               pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn(), i.bytes_per_wal_segment,
               greatest(c.timeline_id, m.min_recovery_end_timeline),
               w.status, w.sender_host, w.sender_port, w.conninfo, pg_conf_load_time(),
               case when r.recovering then pg_get_wal_replay_pause_state() end,
               exists (\(PrimaryMaintenance.weakSubscriptions)),
               case when not r.recovering then (\(SlotInventory.slotDigest)) end,
               current_setting('data_checksums'),
               (select string_agg(slot_name, ' ' order by slot_name) from pg_replication_slots
                where slot_type = 'physical' and starts_with(slot_name, '\(StandbySource.slotPrefix)'))
        from (select pg_is_in_recovery() as recovering offset 0) r
             cross join lateral
                 (select case when not r.recovering then pg_current_wal_flush_lsn() end as lsn offset 0) p
             cross join pg_control_system() s cross join pg_control_init() i
             cross join pg_control_checkpoint() c cross join pg_control_recovery() m
             left join pg_stat_wal_receiver w on true
        """

    init?(_ rows: Connection.Rows) {
        guard let row = rows.first, row.count == 20, let segmentBytes = row[8].flatMap({ UInt64($0) }),
            let recoveryTimeline = row[9].flatMap({ Timeline($0) })
        else { return nil }
        isRecovering = row[0] == "t"
        systemIdentifier = row[1].flatMap { UInt64($0) }
        version = row[2]?.split(separator: " ").first.map(String.init)
        checkpointTimeline = row[3].flatMap { Timeline($0) }
        if let lsn = row[4].flatMap({ LSN($0) }), let timeline = row[5].flatMap({ Timeline($0, radix: 16) }) {
            written = WALPosition(timeline: timeline, lsn: lsn)
        }
        guard isRecovering || written != nil else { return nil }
        received = row[6].flatMap { LSN($0) }
        replayed = row[7].flatMap { LSN($0) }
        self.segmentBytes = segmentBytes
        self.recoveryTimeline = recoveryTimeline
        settingsLoaded = row[14]
        replayState = row[15]
        hasWeakSubscriptions = row[16] == "t"
        slotDigest = row[17]
        properties = DataProperties(ofLocalDataWith: row[18], segmentBytes: segmentBytes)
        clusterSlots = row[19]?.split(separator: " ").map(String.init)
        if row[10] == "streaming" {
            stream = ("\(row[11] ?? ""):\(row[12] ?? "")", row[13] ?? "")
        }
    }

    /// Extracts the application name from the walreceiver's connection string, which looks like "…
    /// application_name=matriarch:pg1:1 …". Returns nil if the string has no application name.
    static func applicationName(_ conninfo: String) -> String? {
        conninfo.split(separator: " ").first { $0.hasPrefix("application_name=") }.map { pair in
            pair.dropFirst("application_name=".count).filter { $0 != "'" }
        }
    }
}
