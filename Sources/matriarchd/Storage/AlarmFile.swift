import Control
import Platform
import Supervision

/// Saves the active alarms in `alarms.json`, so that a restarted agent does not raise the same alarms again.
final class AlarmFile {
    /// The content of `alarms.json`.
    struct Content: Codable {
        /// When the file was written, in seconds since 1970.
        var written: Int64
        var memory: PersistedAlarms
    }

    private static let retryInterval = Duration.seconds(10)

    private let path: String
    private let worker: WorkerThread
    private var writtenRevision: Int?
    private var nextWrite = Instant.zero
    private var warning = ThrottledWarning()

    init(directory: String, loop: EventLoop) throws(SystemError) {
        path = directory + "/alarms.json"
        worker = try WorkerThread(name: "alarm-file", loop: loop, capacity: 1)
    }

    func read() -> PersistedAlarms {
        guard Files.exists(path) else { return PersistedAlarms() }
        guard let bytes = try? Files.readAll(path, limit: 1 << 20),
            var content = JSON.read(Content.self, from: bytes)
        else {
            Log.warning("\(path) can't be read, so alarms that are still active are raised again")
            return PersistedAlarms()
        }
        content.memory.age(byMilliseconds: max(0, WallClock.now().seconds - max(0, content.written)) * 1000)
        return content.memory
    }

    /// Writes the file on a worker thread if the node's alarms have changed. At most one write runs at a
    /// time. The agent calls this after every event that the node handles.
    func follow(_ node: Node) {
        let revision = node.alarmRevision
        guard revision != writtenRevision, nextWrite.isPast else { return }
        nextWrite = .never
        let content = Content(written: WallClock.now().seconds, memory: node.alarmMemory)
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
