internal import Platform
internal import Synchronization

/// Every bound of the proxy that is not an option of the program.
enum Limit {
    /// A client has this long to send its startup packet; Postgres gives the same (authentication_timeout).
    static let startup = Duration.seconds(60)
    /// The timeout for connecting, for the answer to a request for encryption, and for a standby to take a
    /// cancel.
    static let connect = Duration.seconds(3)
    /// The time between attempts while the primary is named but does not accept connections.
    static let retry = Duration.milliseconds(50)
    /// How long a refused client may take to finish asking for encryption.
    static let refusing = Duration.seconds(5)
    /// How long a client may take to close after it was refused or its server has closed.
    static let leaving = Duration.seconds(2)
    /// How long it may take to read what it was sent before that.
    static let lingering = Duration.seconds(300)
    /// What a client may send before it is connected; more stays in the kernel.
    static let handshakeBytes = 16 * 1024
    /// How many clients of one worker may have sent only a part of their first packet.
    static let unfinished = 256
    /// The size of one read, and the most that waits in the proxy for a slow reader, per direction.
    static let chunkBytes = 64 * 1024
    /// This many bytes in one direction without any in the other are a bulk stream, such as a COPY or a dump.
    static let bulkBytes = 4 << 20
    /// How long a bulk stream is left to gather when it was read dry; also the most that its end is late.
    static let rest = Duration.microseconds(500)
    /// What Postgres and libpq send at a time when they have much to say.
    static let bulkPieceBytes = 8192
    /// Connections taken in a row before others get their turn.
    static let acceptBatch = 64
    /// A pause of accepting when descriptors run out.
    static let acceptPause = Duration.milliseconds(100)
    /// The time between attempts to make the unix socket for clients.
    static let socketRetry = Duration.seconds(5)
    /// The times of a re-exec: for the new program to say whether it can take over, for all attempts, and
    /// between two attempts.
    static let reexecQuestion = Duration.seconds(5)
    static let reexec = Duration.seconds(60)
    static let reexecRetry = Duration.milliseconds(500)
    /// Before a re-exec new clients wait this long in the kernel's queue, so that connecting sessions reach
    /// their server.
    static let settling = Duration.milliseconds(50)
    /// The pause after a re-exec that was given up.
    static let reexecPause = Duration.seconds(600)
    /// Descriptors kept for everything that is not a session.
    static let spareDescriptors = 64
    /// A client whose machine is gone is noticed after about this many seconds.
    static let keepaliveSeconds: Int32 = 30
    /// How often sessions are checked for machines that do not answer.
    static let sweep = Duration.seconds(5)
    /// The timeout of a question to the agent, after which it may be asked again.
    static let answer = Duration.seconds(1)
    /// Questions that may wait for their answer at a time.
    static let questions = 1000
    /// A cancel whose target session cannot be found is dropped after this time.
    static let cancel = Duration.seconds(5)
    /// A reply that is held after a cancel must be replicated within this time, or the session is cut.
    static let replication = Duration.seconds(5)
    /// The least time for which a session holds replies after a cancel, if the proxy can't count its batches.
    static let cancelHold = Duration.seconds(10)
    /// How long an answer to whether commits are stalled counts for the first packet inside TLS.
    static let stallAnswer = Duration.milliseconds(50)
    /// From the server's first answer inside TLS to the second, which proves a login.
    static let secondAnswer = Duration.milliseconds(100)
    /// A hold that another proxy asked for: more than it takes to prepare, deliver and await a cancel.
    static let hold = cancel * 4
    /// While commits are stalled, a cancel inside TLS waits so long for other sessions' statements to end.
    static let quieting = Duration.milliseconds(250)
    /// For this long a held reply also waits for the holds that begin later. A row of logins can't starve it.
    static let furtherHolds = Duration.seconds(3)
    static let servedHolds = 256
    /// Connections to the control socket; agents, and people who ask for the state.
    static let controlConnections = 16
    /// How long TLS passes through untried after a server has shown a certificate whose key the proxy lacks.
    static let foreignCertificate = Duration.seconds(5)
    /// How long after a server has shown its certificate the proxy shows it to clients without asking again.
    static let freshCertificate = Duration.seconds(1)
    static let workerStackBytes = 256 * 1024

    // MARK: Kept sessions

    /// The most of a Parse or Bind that is looked at, and of an unnamed statement that has been executed.
    static let statementBytes = 1 << 20
    static let executedStatementBytes = 8 * 1024
    /// The beginning of a message, in which its names are looked for.
    static let nameBytes = 1024
    /// The prepared statements of a session, and the different settings under which they were read.
    static let statements = 16384
    static let dialects = 128
    /// The results that a held client has not read, for each session and for all of a worker.
    static let unreadBytes = 12 << 20
    static let allUnreadBytes = 64 << 20
    /// The names of custom settings, for each session and each database.
    static let settingNames = 256
    static let settingNameBytes = 256
    /// The tokens of a statement or call that is looked into, how deep its parts may nest, and the steps that
    /// reading it may take.
    static let sqlTokens = 1 << 16
    static let sqlDepth = 10
    static let sqlWork = 4 << 20
    /// How long held statements wait for TLS connections that may carry a cancel, and for another proxy to
    /// say whether it has any.
    static let screening = Duration.seconds(3)
    static let screeningAnswer = Duration.milliseconds(200)
    /// What a server may answer while a session is read or restored.
    static let imageBytes = 16 << 20
    /// How long the images of a survey wait for their switchover.
    static let imageAge = Duration.seconds(60)
    /// The sessions of one worker that are read, or restored, at a time while no client waits for them.
    static let readings = 2
    static let resumptions = 1
    /// The same while a new client waits for their connection slots to be taken.
    static let hurriedResumptions = 4
    /// A session that is slower than this to come back holds up no other.
    static let resumption = Duration.milliseconds(250)
    /// The clients that wait have the new primary to themselves for this long.
    static let headStart = Duration.milliseconds(500)
    /// A session that was used more recently keeps its server until the hold.
    static let idleness = Duration.seconds(1)
    /// How often a session, and a listener, tries a primary that has no connection slot for it.
    static let crowdedLogins = 8
    static let crowdedListenerLogins = 3
    /// Listeners are given up when none of a worker's has arrived for this long.
    static let listenerStall = Duration.milliseconds(1500)
    /// The limits on connections that one order names.
    static let connectionLimits = 100
    /// How long a client may take to ask for `lastval()`, and how often it may under one hold.
    static let sequenceRead = Duration.milliseconds(50)
    static let sequenceReads = 3
    /// A session waits at least this long for the next primary, whatever the hold time is.
    static let shortestMove = Duration.seconds(10)
    /// The pace at which a worker looks after sessions that move.
    static let keeperStep = Duration.milliseconds(4)
    static let slowKeeperStep = Duration.milliseconds(50)
}

/// Counts of the whole process, read by `state`.
final class Counters: Sendable {
    let sessions = Atomic<Int>(0)
    let held = Atomic<Int>(0)
    let accepted = Atomic<UInt64>(0)
    let cut = Atomic<UInt64>(0)
    /// When an agent was last connected; the largest value while one is.
    let agentSeenAt = Atomic(Instant.zero)
    let moved = Atomic<UInt64>(0)
    let ended = Mutex<[SessionObstacle: UInt64]>([:])
    let refused = Mutex<[RefusalKind: UInt64]>([:])
}

/// The bytes that one worker has moved. Each worker has its own counters, so that they do not share a cache
/// line.
final class Traffic: Sendable {
    let toServer = Atomic<UInt64>(0)
    let toClient = Atomic<UInt64>(0)
}
