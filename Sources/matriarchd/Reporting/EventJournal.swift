import Control
import FoundationEssentials
import Platform
import Supervision

/// Stores this node's events for `matriarch events`. The newest events are kept in memory, and every event is
/// appended to a file that is rotated once it is full. One older file is kept.
final class EventJournal {
    static let memoryLimit = 1000
    /// The maximum number of `peer-refused` events in memory. The limit keeps a peer that is refused again
    /// and again from displacing all other events.
    private static let refusalLimit = 100
    static let fileLimit = 1 << 20

    private(set) var newest: [LoggedEvent] = []
    /// A callback that receives each new event, for `matriarch events --follow`.
    var onEvent: ((LoggedEvent) -> Void)?
    let path: String
    /// The cluster-wide settings that were changed before the agent started, as far as the files reach back.
    let changedSettings: [SharedSetting]
    private let worker: WorkerThread

    init(directory: String, loop: EventLoop) throws {
        path = "\(directory)/events.jsonl"
        worker = try WorkerThread(name: "events", loop: loop, capacity: 1024)
        var stored: [LoggedEvent] = []
        for file in ["\(path).1", path] {
            guard Files.exists(file) else { continue }
            do throws(SystemError) {
                let text = try Files.readText(file, limit: EventJournal.fileLimit * 2)
                stored += text.split(separator: "\n").compactMap { line in
                    JSON.read(LoggedEvent.self, from: line.utf8)
                }
            } catch { Log.warning("a part of the event history can't be read", [("error", "\(error)")]) }
        }
        changedSettings = SharedSetting.changed(inEvents: stored.filter { $0.isOf(.settings) }.map(\.text))
        newest = EventJournal.bounded(stored)
    }

    private static func bounded(_ events: [LoggedEvent]) -> [LoggedEvent] {
        var spare = events.count { $0.isOf(.peerRefused) } - refusalLimit
        let kept = events.filter { event in
            guard spare > 0, event.isOf(.peerRefused) else { return true }
            spare -= 1
            return false
        }
        return kept.suffix(memoryLimit)
    }

    func append(_ record: EventRecord) {
        let event = LoggedEvent(record)
        log(event)
        newest = EventJournal.bounded(newest + [event])
        onEvent?(event)
        let path = self.path
        do {
            let line = try JSONEncoder().encode(event)
            try worker.submit(
                { EventJournal.write(Array(line) + [10], to: path) },
                then: { failure in
                    if let failure { Log.warning("an event was not written to disk: \(failure)") }
                })
        } catch { Log.warning("an event was not written to disk: \(error)") }
    }

    private static func write(_ line: [UInt8], to path: String) -> String? {
        do {
            let length = try Files.append(path, line, mode: 0o600)
            if length > fileLimit { try Files.move(path, to: "\(path).1") }
            return nil
        } catch { return "\(error)" }
    }

    private func log(_ event: LoggedEvent) {
        var fields: Log.Fields = [("event", event.kind), ("term", String(event.term))]
        if let rule = event.rule { fields.append(("rule", rule)) }
        if let alarm = event.alarm { fields.append(("alarm", alarm.description)) }
        for phase in event.phases { fields.append((phase.name + "_ms", tenths(phase.milliseconds))) }
        switch event.level {
        case EventRecord.Level.info.rawValue: Log.info(event.text, fields)
        case EventRecord.Level.notice.rawValue: Log.notice(event.text, fields)
        case EventRecord.Level.warning.rawValue: Log.warning(event.text, fields)
        default: Log.error(event.text, fields)
        }
    }
}

/// Formats a number with one decimal place, without using Foundation's formatters.
func tenths(_ value: Double) -> String {
    let scaled = Int64((value * 10).rounded())
    return "\(scaled / 10).\(abs(scaled) % 10)"
}
