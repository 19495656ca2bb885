import Platform

/// Sends notifications to systemd from a worker thread, because sending blocks while systemd is frozen.
///
/// All methods must be called on the event loop's thread.
final class SystemdNotifier {
    private let worker: WorkerThread
    private let send: @Sendable (String) -> Void
    /// The notifications that have not been sent yet, each as `NAME=value`. A new notification replaces an
    /// unsent one with the same name.
    private var waiting: [String] = []
    private var isSending = false

    /// - Parameter send: delivers a message to systemd. It runs on the worker thread, and may block
    ///   indefinitely.
    init(loop: EventLoop, send: @escaping @Sendable (String) -> Void = { Systemd.notify($0) })
        throws(SystemError)
    {
        self.send = send
        worker = try WorkerThread(name: "systemd", loop: loop, capacity: 1)
    }

    func tell(_ assignments: String...) {
        for assignment in assignments {
            let name = String(assignment.prefix { $0 != "=" }) + "="
            waiting.removeAll { $0.hasPrefix(name) }
            waiting.append(assignment)
        }
        sendWaiting()
    }

    private func sendWaiting() {
        guard !isSending, !waiting.isEmpty else { return }
        let (send, message) = (send, waiting.joined(separator: "\n"))
        let goOn = { [weak self] in
            self?.isSending = false
            self?.sendWaiting()
        }
        // The submission can't fail for a full queue, because only one job is submitted at a time.
        guard (try? worker.submit({ send(message) }, then: goOn)) != nil else { return }
        isSending = true
        waiting = []
    }
}
