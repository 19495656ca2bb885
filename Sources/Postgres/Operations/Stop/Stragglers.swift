internal import Glibc
internal import Platform

/// The processes that a stop waits for although nothing depends on them any more.
///
/// A fast stop waits for the archiver, and for every walsender until its reader has confirmed all: consumers
/// of logical slots before the shutdown checkpoint, standbys after it. Once that is on disk, a hung archive
/// command and a frozen standby only delay the cluster.
struct Stragglers {
    let instance: PostgresInstance
    let postmaster: Int32
    /// The titles of the processes that were left at the last poll.
    private(set) var left: [String] = []
    private var isWritten = false
    private var titles: [Int32: (title: String, since: Instant)] = [:]
    /// When each process was asked to end.
    private var hurried: [Int32: Instant] = [:]
    /// Walsenders that are ended as soon as that does no harm.
    private var dispensable: [ProcessTable.Entry]
    private var nextGlance = Deadline.after(Stragglers.glance)

    init(instance: PostgresInstance, postmaster: Int32, dispensable: [ProcessTable.Entry]) {
        self.instance = instance
        self.postmaster = postmaster
        self.dispensable = dispensable
    }

    /// A stop that takes less is left alone.
    static let gracePeriod = Duration.seconds(1)
    static let interval = Duration.milliseconds(250)
    static let glance = Duration.milliseconds(100)
    /// How long a walsender may send nothing, and then not end.
    private static let stall = Duration.seconds(1)

    /// Ends the dispensable walsenders once the shutdown checkpoint is written.
    ///
    /// They are not ended earlier, because the checkpoint waits for every walsender, and one with a slow link
    /// takes long to close.
    mutating func leaveBehind() {
        guard !dispensable.isEmpty, nextGlance.isPast else { return }
        nextGlance = Deadline.after(Self.glance)
        guard hasShutdownCheckpoint else { return }
        for sender in dispensable {
            hurried[sender.pid] = BootClock.now()
            send(SIGTERM, to: sender)
        }
        dispensable = []
    }

    /// Ends the processes that hold up the stop needlessly.
    ///
    /// - Returns: what was done, for the operator.
    mutating func hurry() -> [String] {
        guard let children = try? ProcessTable.children(of: postmaster) else { return [] }
        let named = children.map { ($0, role($0)) }
        // A dying process has no title any more.
        let names = named.map(\.1).filter { !$0.isEmpty }
        if !names.isEmpty { left = names }
        if !isWritten { isWritten = hasShutdownCheckpoint }
        let senders = named.filter { $0.1.hasPrefix("walsender") }
        guard isWritten else {
            shortenTimeout(of: senders.map(\.0))
            // The shutdown checkpoint itself waits for consumers of logical slots.
            return senders.filter { !$0.1.contains(" streaming ") }.compactMap { hurryWalsender($0.0, $0.1) }
        }
        var messages = named.filter { $0.1.hasPrefix("archiver") }.compactMap { hurryArchiver($0.0) }
        messages += senders.compactMap { hurryWalsender($0.0, $0.1) }
        // A walsender whose peer does not read cannot send its last message and ignores SIGTERM. Killing it
        // ends the other processes too.
        if senders.allSatisfy({ isDeaf($0.0) }) { for (sender, _) in senders { send(SIGKILL, to: sender) } }
        return messages
    }

    /// A reader that hangs with WAL in flight delays the checkpoint itself, and only its timeout ends that. A
    /// postmaster that stops passes no reload on.
    private func shortenTimeout(of senders: [ProcessTable.Entry]) {
        do {
            guard !senders.isEmpty, try Gate(instance: instance).shortenSenderTimeout() else { return }
            for sender in senders { send(SIGHUP, to: sender) }
        } catch { Log.warning("wal_sender_timeout can't be shortened", [("error", "\(error)")]) }
    }

    private var hasShutdownCheckpoint: Bool {
        guard let control = try? ControlData.read(instance) else { return false }
        return control.state == .shutDown || control.state == .shutDownInRecovery
    }

    /// "walsender repluser 10.0.0.2(5555) streaming 0/5000148", without what comes before it in the title.
    private func role(_ child: ProcessTable.Entry) -> String {
        var title = ProcessTable.title(of: child.pid)
        for prefix in ["postgres: ", "\(instance.clusterName): "] where title.hasPrefix(prefix) {
            title.removeFirst(prefix.count)
        }
        return title.split(separator: " ").joined(separator: " ")
    }

    /// Ends the archive command and not the archiver, which keeps the file for after the next start. A
    /// major upgrade has no such start, and would be abandoned, so its stop waits for the command.
    private mutating func hurryArchiver(_ archiver: ProcessTable.Entry) -> String? {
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

    private mutating func hurryWalsender(_ sender: ProcessTable.Entry, _ role: String) -> String? {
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

    private func isDeaf(_ sender: ProcessTable.Entry) -> Bool {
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
