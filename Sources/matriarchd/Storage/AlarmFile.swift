import Control
import Platform
import Supervision

/// Saves the active alarms in `alarms.json`, so that a restarted agent does not raise the same alarms again.
/// The file also keeps the calls about alarms that the hook has not accepted yet.
final class AlarmFile {
    /// The content of `alarms.json`.
    struct Content: Codable {
        /// When the file was written, in seconds since 1970.
        var written: Int64 = 0
        var memory = PersistedAlarms()
        /// It is nil if no call has failed, and in a file of a release before 0.6.
        var undelivered: [AlarmCallQueue.Entry]?
    }

    private static let retryInterval = Duration.seconds(10)

    private let path: String
    private let worker: WorkerThread
    private var writtenRevision: Int?
    private var writtenCalls: [HookCall] = []
    private var nextWrite = Instant.zero
    private var warning = ThrottledWarning()

    init(directory: String, loop: EventLoop) throws(SystemError) {
        path = directory + "/alarms.json"
        worker = try WorkerThread(name: "alarm-file", loop: loop, capacity: 1)
    }

    func read() -> Content {
        guard Files.exists(path) else { return Content() }
        guard let bytes = try? Files.readAll(path, limit: 1 << 20),
            var content = JSON.read(Content.self, from: bytes)
        else {
            Log.warning("\(path) can't be read, so alarms that are still active are raised again")
            return Content()
        }
        content.memory.age(byMilliseconds: max(0, WallClock.now().seconds - max(0, content.written)) * 1000)
        return content
    }

    /// Writes the file on a worker thread if the node's alarms have changed. At most one write runs at a
    /// time. The agent calls this after every event that the node handles.
    func follow(_ node: Node, undelivered: [AlarmCallQueue.Entry]) {
        let (revision, calls) = (node.alarmRevision, undelivered.map(\.call))
        guard revision != writtenRevision || calls != writtenCalls, nextWrite.isPast else { return }
        (nextWrite, writtenRevision, writtenCalls) = (.never, nil, calls)
        let content = Content(
            written: WallClock.now().seconds, memory: node.alarmMemory,
            undelivered: undelivered.isEmpty ? nil : undelivered)
        do {
            try worker.submit(
                { [path] in Result { try Files.replaceDurably(path, JSON.bytes(of: content)) } },
                then: { [weak self] in self?.wrote(revision, $0) })
        } catch { wrote(revision, .failure(error)) }
    }

    private func wrote(_ revision: Int, _ result: Result<Void, any Error>) {
        guard case .failure(let error) = result else {
            return (writtenRevision, nextWrite) = (revision, .zero)
        }
        nextWrite = .after(Self.retryInterval)
        warning.log("the list of active alarms could not be written to disk", [("error", "\(error)")])
    }
}
