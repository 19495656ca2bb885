internal import Glibc
internal import Platform
internal import Synchronization

/// The proxy's fixed timeouts and size limits. The limits that can be configured are in `ProxyOptions`.
enum ProxyLimits {
    /// How long a client may take to send its startup packet. It equals the default of Postgres'
    /// `authentication_timeout`.
    static let startup = Duration.seconds(60)
    /// The timeout for each of these: connecting to a server, the server's answer to an SSLRequest, and a
    /// standby's handling of a cancel request.
    static let connect = Duration.seconds(3)
    /// The interval between attempts to connect while the primary is known but does not accept connections.
    /// Other retries, such as of questions to the agent, use it too.
    static let retry = Duration.milliseconds(50)
    /// How long a client that is being refused may take to finish negotiating encryption.
    static let refusing = Duration.seconds(5)
    /// How long a client may take to disconnect after it was refused, or after its server closed the
    /// connection.
    static let leaving = Duration.seconds(2)
    /// How long a client whose session is closing may take to read the bytes that are still queued for it.
    static let lingering = Duration.seconds(300)
    /// The maximum number of bytes that the proxy buffers from a client that has no server yet. Further bytes
    /// stay in the kernel's socket buffer.
    static let handshakeBytes = 16 * 1024
    /// The maximum number of clients per worker that have sent only a part of their first packet.
    static let unfinished = 256
    /// The size of one read, in bytes. It is also the most that the proxy normally buffers for a slow reader,
    /// in each direction.
    static let chunkBytes = 64 * 1024
    /// After this many bytes in one direction with none in the other, the traffic counts as a bulk transfer,
    /// such as a COPY or a dump.
    static let bulkBytes = 4 << 20
    /// How long the proxy pauses reading a bulk transfer after it has emptied the socket, so that more data
    /// accumulates. The end of the transfer is delayed by at most this time.
    static let rest = Duration.microseconds(500)
    /// The size, in bytes, of the pieces in which Postgres and libpq send large amounts of data.
    static let bulkPieceBytes = 8192
    /// The maximum number of connections that are accepted in a row before the event loop handles other
    /// events.
    static let acceptBatch = 64
    /// How long the proxy stops accepting connections when it runs out of file descriptors.
    static let acceptPause = Duration.milliseconds(100)
    /// How long the proxy reports a shortage. The agent asks for the proxy's state every 10 s.
    static let shortageTime = Duration.seconds(12)
    /// The interval between attempts to create the Unix socket for clients.
    static let socketRetry = Duration.seconds(5)
    /// The times for a re-exec, in which the proxy replaces itself with the binary on disk. `reexecQuestion`
    /// is how long the new binary may take to report whether it can take over. `reexec` limits all attempts
    /// together, and `reexecRetry` is the interval between two attempts.
    static let reexecQuestion = Duration.seconds(5)
    static let reexec = Duration.seconds(60)
    static let reexecRetry = Duration.milliseconds(500)
    /// Before a re-exec, the proxy stops accepting for this long, so that sessions that are still connecting
    /// can reach their server. New clients wait in the kernel's listen queue.
    static let settling = Duration.milliseconds(50)
    /// How long the proxy waits before it tries a re-exec again, after a series of attempts has failed.
    static let reexecPause = Duration.seconds(600)
    /// The number of file descriptors that are reserved for uses other than sessions.
    static let spareDescriptors = 64
    /// The approximate number of seconds after which TCP keepalive detects that a client's machine is gone.
    static let keepaliveSeconds: Int32 = 30
    /// The interval at which sessions are checked for a client or server machine that no longer responds.
    static let sweep = Duration.seconds(5)
    /// The timeout for one question to the agent or to another proxy. A question that timed out may be asked
    /// again.
    static let answer = Duration.seconds(1)
    /// The maximum number of questions to the agent that may be unanswered at a time.
    static let questions = 1000
    /// A cancel request is dropped if the session to be cancelled cannot be found within this time.
    static let cancel = Duration.seconds(5)
    /// After a cancel request, the proxy holds back a reply until the commits before it are replicated. If
    /// that takes longer than this time, the proxy terminates the session.
    static let replication = Duration.seconds(5)
    /// The minimum time for which a session holds back replies after a cancel request, if the proxy can't
    /// tell from the protocol messages when the affected statements have finished.
    static let cancelHold = Duration.seconds(10)
    /// How long the agent's answer to whether commits are stalled stays valid. The answer decides whether a
    /// connection's first encrypted packet is treated as a possible cancel request.
    static let stallAnswer = Duration.milliseconds(50)
    /// How long the proxy waits for the server's second encrypted reply after the first one. A second reply
    /// proves that the connection is a login and not a cancel request.
    static let secondAnswer = Duration.milliseconds(100)
    /// The longest time for which this proxy holds back replies at the request of another proxy. It exceeds
    /// the time that the other proxy needs to prepare a cancel request, deliver it and await the result.
    static let hold = cancel * 4
    /// While commits are stalled, a possible encrypted cancel request is delayed by this time, so that short
    /// statements of other sessions can finish first.
    static let quieting = Duration.milliseconds(250)
    /// For this long, a reply that is held back also waits for any `ReplyHold` that begins later. The limit
    /// prevents a series of logins, each with its own hold, from delaying the reply forever.
    static let furtherHolds = Duration.seconds(3)
    /// The maximum number of holds that other proxies may have requested from this proxy at a time.
    static let servedHolds = 256
    /// The maximum number of connections to the control socket, from agents and from tools that ask for the
    /// proxy's state.
    static let controlConnections = 16
    /// After a server has presented a certificate whose private key the proxy lacks, the proxy passes TLS
    /// through to that server for this long, without trying to terminate it.
    static let foreignCertificate = Duration.seconds(5)
    /// After a server has presented its certificate, the proxy presents the same certificate to new clients
    /// for this long, without connecting to the server first.
    static let freshCertificate = Duration.seconds(1)
    static let workerStackBytes = 256 * 1024

    // MARK: Kept sessions

    /// The maximum number of bytes of a Parse or Bind message that the proxy examines. An unnamed statement
    /// that has been executed is remembered only up to `executedStatementBytes`.
    static let statementBytes = 1 << 20
    static let executedStatementBytes = 8 * 1024
    /// The number of bytes at the start of a protocol message in which the proxy looks for statement and
    /// portal names.
    static let nameBytes = 1024
    /// The maximum number of prepared statements that the proxy tracks for one session. `dialects` limits the
    /// number of different combinations of settings, such as `DateStyle`, under which those statements were
    /// parsed.
    static let statements = 16384
    static let dialects = 128
    /// The maximum number of bytes of results that the proxy buffers for a client that is slow to read during
    /// a switchover. `unreadBytes` applies to one session, and `allUnreadBytes` to all sessions of a worker.
    static let unreadBytes = 12 << 20
    static let allUnreadBytes = 64 << 20
    /// The maximum number of names of custom settings that the proxy tracks for one session or one database.
    static let settingNames = 256
    static let settingNameBytes = 256
    /// The limits on analysing one SQL statement or function call: its number of tokens, its depth of
    /// nesting, and the number of steps that the analysis may take.
    static let sqlTokens = 1 << 16
    static let sqlDepth = 10
    static let sqlWork = 4 << 20
    /// How long statements that were held back during a switchover wait for unread TLS connections, which may
    /// carry a cancel request for them. `screeningAnswer` is how long another proxy may take to report
    /// whether it has such connections.
    static let screening = Duration.seconds(3)
    static let screeningAnswer = Duration.milliseconds(200)
    /// The maximum number of bytes that a server may return while the proxy reads or restores a session's
    /// state.
    static let imageBytes = 16 << 20
    /// How long the session state that was read in preparation for a switchover is kept, if the switchover
    /// does not follow.
    static let imageAge = Duration.seconds(60)
    /// The number of sessions per worker whose state is read (`readings`) or restored (`resumptions`) at a
    /// time, while no client is waiting for those sessions.
    static let readings = 2
    static let resumptions = 1
    /// The number of sessions per worker that are restored at a time while a new client is waiting for them
    /// to reclaim their connection slots.
    static let hurriedResumptions = 4
    /// If restoring one session takes longer than this time, the worker starts on the next session without
    /// waiting.
    static let resumption = Duration.milliseconds(250)
    /// After a switchover, idle sessions are not restored for this long, so that the sessions whose clients
    /// are waiting reach the new primary first.
    static let headStart = Duration.milliseconds(500)
    /// How long a session must have been idle before the proxy disconnects it from its server ahead of a
    /// switchover. Other sessions stay connected until the switchover pauses all sessions.
    static let idleness = Duration.seconds(1)
    /// The number of login attempts for a moving session while the new primary has no free connection slot.
    /// `crowdedListenerLogins` applies to a session that uses `LISTEN`.
    static let crowdedLogins = 8
    static let crowdedListenerLogins = 3
    /// A worker terminates its remaining `LISTEN` sessions if none of them has been restored on the new
    /// primary for this long.
    static let listenerStall = Duration.milliseconds(1500)
    /// The maximum number of connection limits (of the server, roles and databases) that one `SessionOrder`
    /// lists.
    static let connectionLimits = 100
    /// When a switchover pauses a session, the client has `sequenceRead` after the last reply to call
    /// `lastval()` or `currval()` on the old server. `sequenceReads` limits the number of such calls during
    /// one pause.
    static let sequenceRead = Duration.milliseconds(50)
    static let sequenceReads = 3
    /// The minimum time for which a moving session waits for the next primary, even if `--hold-time` is
    /// shorter.
    static let shortestMove = Duration.seconds(10)
    /// The normal and the slow interval at which a worker polls the sessions that are moving to a new
    /// primary.
    static let keeperStep = Duration.milliseconds(4)
    static let slowKeeperStep = Duration.milliseconds(50)
}

/// The counters that all threads of the proxy share. The `state` request on the control socket reports them.
final class ProxyCounters: Sendable {
    let sessions = Atomic<Int>(0)
    let held = Atomic<Int>(0)
    let accepted = Atomic<UInt64>(0)
    let cut = Atomic<UInt64>(0)
    /// The time at which an agent was last connected to the control socket; `.never` (the largest value)
    /// while an agent is connected.
    let agentSeenAt = Atomic(Instant.zero)
    let moved = Atomic<UInt64>(0)
    let ended = Mutex<[SessionObstacle: UInt64]>([:])
    let refused = Mutex<[RefusalKind: UInt64]>([:])
    private let shortage = Mutex<(code: Int32, at: Instant)?>(nil)

    /// Remembers `error` if it shows a lack of descriptors, memory or local ports.
    func noteFailure(_ error: SystemError) {
        guard error.isShortage || error.call == "connect" && error.code == EADDRNOTAVAIL else { return }
        shortage.withLock { $0 = (error.code, BootClock.now()) }
    }

    /// See `ProxyState.shortage`.
    var recentShortage: Int32? {
        shortage.withLock { $0.flatMap { $0.at.elapsed < ProxyLimits.shortageTime ? $0.code : nil } }
    }
}

/// The numbers of bytes that one worker has relayed. Each worker has its own counters, so that threads do not
/// contend for one cache line.
final class TrafficCounters: Sendable {
    let toServer = Atomic<UInt64>(0)
    let toClient = Atomic<UInt64>(0)
}
