import Platform
import Postgres
import Synchronization

/// Blocking work with pgBackRest on a thread of its own, which ends with it.
final class BackupJob: Sendable {
    private let state = Mutex((isWanted: true, progress: BackupProgress(.starting)))

    var isWanted: Bool { state.withLock { $0.isWanted } }
    var progress: BackupProgress {
        get { state.withLock { $0.progress } }
        set { state.withLock { $0.progress = newValue } }
    }

    /// Has pgBackRest killed. Nobody waits for that.
    func cancel() { state.withLock { $0.isWanted = false } }

    /// `done` is called later, on the control thread, also after `cancel`.
    static func start<Value: Sendable>(
        _ name: String, on loop: EventLoop,
        _ work: @escaping @Sendable (BackupJob) throws(BackupError) -> Value,
        then done: @escaping (BackupJob, Result<Value, BackupError>) -> Void
    ) -> BackupJob {
        let job = BackupJob()
        do {
            let worker = try WorkerThread(name: name, loop: loop, capacity: 1)
            defer { worker.stop(join: false) }
            try worker.submit {
                Result { () throws(BackupError) in try work(job) }
            } then: {
                done(job, $0)
            }
        } catch {
            loop.at(BootClock.now()) {
                done(job, .failure(BackupError("no thread can be started: \(error)")))
            }
        }
        return job
    }
}
