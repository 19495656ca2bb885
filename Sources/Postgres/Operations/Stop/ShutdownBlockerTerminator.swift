internal import Glibc
internal import Platform

/// Terminates the Postgres processes that delay a shutdown although the cluster no longer needs their work.
///
/// A fast shutdown waits for the archiver, and for every walsender until its client has confirmed all WAL. It
/// waits for the consumers of logical slots before the shutdown checkpoint, and for the standbys after that
/// checkpoint. Once the checkpoint is on disk, waiting for a hung `archive_command` or an unresponsive
/// standby only prolongs the downtime.
struct ShutdownBlockerTerminator {
    let instance: PostgresInstance
    let postmaster: Int32
    /// The process titles of the postmaster's children that were still running at the last poll.
    private(set) var left: [String] = []
    /// Whether the control file has shown that the shutdown checkpoint is complete.
    private var isWritten = false
    private var titles: [Int32: (title: String, since: Instant)] = [:]
    /// The time at which each process was signalled to terminate, by PID.
    private var hurried: [Int32: Instant] = [:]
    /// The walsenders of the standbys that the shutdown need not wait for. They are terminated as soon as the
    /// shutdown checkpoint is written.
    private var dispensable: [ProcessTable.Entry]
    private var nextGlance = Deadline.after(ShutdownBlockerTerminator.glance)

    init(instance: PostgresInstance, postmaster: Int32, dispensable: [ProcessTable.Entry]) {
        self.instance = instance
        self.postmaster = postmaster
        self.dispensable = dispensable
    }

    /// How long a shutdown may take before `hurry` is called for the first time.
    static let gracePeriod = Duration.seconds(1)
    /// The interval between two calls of `hurry`.
    static let interval = Duration.milliseconds(250)
    /// The interval at which `terminateDispensableWalsenders` checks the control file for the shutdown
    /// checkpoint.
    static let glance = Duration.milliseconds(100)
    /// How long a walsender may make no progress before it gets SIGTERM, and how long it may then take to
    /// exit before it can be killed.
    private static let stall = Duration.seconds(1)

    /// Terminates the walsenders in `dispensable` if the shutdown checkpoint has been written.
    ///
    /// They are not terminated earlier, because the checkpoint would wait for each of them to exit, and a
    /// walsender on a slow network link takes a long time to close its connection.
    mutating func terminateDispensableWalsenders() {
        guard !dispensable.isEmpty, nextGlance.isPast else { return }
        nextGlance = Deadline.after(Self.glance)
        guard hasShutdownCheckpoint else { return }
        for sender in dispensable {
            hurried[sender.pid] = BootClock.now()
            send(SIGTERM, to: sender)
        }
        dispensable = []
    }

    /// Terminates a hanging `archive_command`, and walsenders that make no progress.
    ///
    /// - Returns: messages that tell the operator what was done.
    mutating func hurry() -> [String] {
        guard let children = try? ProcessTable.children(of: postmaster) else { return [] }
        let named = children.map { ($0, role($0)) }
        // A process that is exiting has an empty title, and is left out.
        let names = named.map(\.1).filter { !$0.isEmpty }
        if !names.isEmpty { left = names }
        if !isWritten { isWritten = hasShutdownCheckpoint }
        let senders = named.filter { $0.1.hasPrefix("walsender") }
        guard isWritten else {
            shortenTimeout(of: senders.map(\.0))
            // The shutdown checkpoint itself waits for the consumers of logical slots, so their walsenders
            // may be terminated already. The titles of the standbys' walsenders contain "streaming".
            return senders.filter { !$0.1.contains(" streaming ") }.compactMap {
                terminateStalledWalsender($0.0, $0.1)
            }
        }
        var messages = named.filter { $0.1.hasPrefix("archiver") }.compactMap {
            terminateArchiveCommand($0.0)
        }
        messages += senders.compactMap { terminateStalledWalsender($0.0, $0.1) }
        // If its client does not read, a walsender cannot send its last message and ignores SIGTERM. SIGKILL
        // makes the postmaster terminate all other processes too, so it is sent only when every remaining
        // walsender is stuck.
        if senders.allSatisfy({ hasIgnoredTermination($0.0) }) {
            for (sender, _) in senders { send(SIGKILL, to: sender) }
        }
        return messages
    }

    /// Lowers `wal_sender_timeout` for the running walsenders. A replication client that hangs with
    /// unconfirmed WAL delays the shutdown checkpoint until that timeout expires.
    ///
    /// SIGHUP is sent to each walsender directly, because a postmaster that is shutting down does not forward
    /// a reload.
    private func shortenTimeout(of senders: [ProcessTable.Entry]) {
        do {
            guard !senders.isEmpty, try WALReceiverGate(instance: instance).shortenSenderTimeout() else {
                return
            }
            for sender in senders { send(SIGHUP, to: sender) }
        } catch { Log.warning("wal_sender_timeout can't be shortened", [("error", "\(error)")]) }
    }

    private var hasShutdownCheckpoint: Bool {
        guard let control = try? ControlData.read(instance) else { return false }
        return control.state == .shutDown || control.state == .shutDownInRecovery
    }

    /// Returns the title of a child process without the prefix of "postgres: " and the cluster name, for
    /// example "walsender repluser 10.0.0.2(5555) streaming 0/5000148".
    private func role(_ child: ProcessTable.Entry) -> String {
        var title = ProcessTable.title(of: child.pid)
        for prefix in ["postgres: ", "\(instance.clusterName): "] where title.hasPrefix(prefix) {
            title.removeFirst(prefix.count)
        }
        return title.split(separator: " ").joined(separator: " ")
    }

    /// Terminates the running `archive_command`, but not the archiver. The WAL file stays marked for
    /// archiving, and is archived after the next start. Returns a message for the operator when a command is
    /// first signalled.
    ///
    /// During a major upgrade the command is left running. The old server is not started again, so the file
    /// would stay unarchived and the upgrade would be abandoned.
    private mutating func terminateArchiveCommand(_ archiver: ProcessTable.Entry) -> String? {
        if UpgradeFiles(instance: instance).needsAllWALArchived { return nil }
        let commands = (try? ProcessTable.children(of: archiver.pid)) ?? []
        var isFirst = false
        for command in commands {
            let number = hurried[command.pid] == nil ? SIGTERM : SIGKILL
            isFirst = isFirst || number == SIGTERM
            hurried[command.pid] = BootClock.now()
            send(number, to: command)
        }
        return isFirst
            ? "archive_command was hanging and has been terminated, so that Postgres can stop" : nil
    }

    private mutating func terminateStalledWalsender(_ sender: ProcessTable.Entry, _ role: String) -> String? {
        let now = BootClock.now()
        guard let known = titles[sender.pid], known.title == role else {
            titles[sender.pid] = (role, now)
            return nil
        }
        guard now - known.since >= Self.stall, hurried[sender.pid] == nil else { return nil }
        hurried[sender.pid] = now
        send(SIGTERM, to: sender)
        return
            "a replication client did not confirm the WAL sent to it, so its walsender was terminated to "
            + "let Postgres stop: \(role)"
    }

    private func hasIgnoredTermination(_ sender: ProcessTable.Entry) -> Bool {
        hurried[sender.pid].map { $0.elapsed >= Self.stall } ?? false
    }

    private func send(_ number: Int32, to process: ProcessTable.Entry) {
        do { try ProcessHandle(process)?.signal(number) } catch {
            Log.warning(
                "the agent could not signal a process that is delaying the shutdown of Postgres",
                [("reason", error.description)])
        }
    }
}
