internal import CLinux
internal import Glibc
internal import Synchronization

/// Writes log messages for the operator to stderr, without blocking the calling thread.
///
/// Messages pass through a bounded queue to a dedicated writer thread. If stderr blocks, for example on a
/// full pipe or a hung terminal, the queue fills and further messages are dropped. The number of dropped
/// messages is logged when writing resumes.
///
/// Under systemd, each field of a message also becomes a journal field, so that an operator can filter with
/// `journalctl MATRIARCH_EVENT=elected`.
public enum Log {
    public enum Level: Int, Sendable {
        // The raw values are the syslog priorities.
        case error = 3
        case warning = 4
        case notice = 5
        case info = 6

        var word: String {
            switch self {
            case .error: "error"
            case .warning: "warning"
            case .notice: "notice"
            case .info: "info"
            }
        }
    }

    public typealias Fields = [(String, String)]

    /// The maximum number of log lines that may be waiting to be written.
    public static let queueLimit = 4096

    public static func error(_ text: String, _ fields: Fields = []) { writer.write(.error, text, fields) }
    public static func warning(_ text: String, _ fields: Fields = []) { writer.write(.warning, text, fields) }
    public static func notice(_ text: String, _ fields: Fields = []) { writer.write(.notice, text, fields) }
    public static func info(_ text: String, _ fields: Fields = []) { writer.write(.info, text, fields) }

    /// Waits until all queued log lines are written, or until `timeout` expires. Call this function just
    /// before the process exits.
    public static func flush(within timeout: Duration = .seconds(1)) {
        Deadline.poll(for: timeout, every: .milliseconds(1)) { !writer.isBusy }
    }

    /// Chooses whether each message is written as one line of JSON instead of plain text. The choice has no
    /// effect on output to the systemd journal.
    public static func writeJSON(_ isWanted: Bool) { isJSON.store(isWanted, ordering: .relaxed) }

    fileprivate static let isJSON = Atomic<Bool>(false)
    private static let writer = LogWriter(descriptor: STDERR_FILENO, capacity: queueLimit)
}

/// Implements `Log`: formats the messages, queues them, and writes them on a dedicated thread.
final class LogWriter: Sendable {
    private struct Entry: Sendable {
        var line: [UInt8]
        /// The message as journal fields, each of the form `NAME=value`. The array is empty unless the log
        /// goes to the systemd journal.
        var fields: [[UInt8]] = []
    }

    private let descriptor: Int32
    private let journal: Bool
    private let queue: MessageQueue<Entry>?
    private let dropped = Atomic<Int>(0)
    private let unwritten = Atomic<Int>(0)
    /// Whether the writer thread could not be started. Messages are then written directly by the calling
    /// thread, which may block.
    private let isBlocking = Atomic<Bool>(false)

    init(descriptor: Int32, capacity: Int) {
        self.descriptor = descriptor
        journal = Self.isJournal(descriptor)
        queue = try? MessageQueue(capacity: capacity)
        let started = queue.flatMap { queue in try? Thread.start(name: "log") { [self] in run(queue) } }
        started?.detach()
        isBlocking.store(started == nil, ordering: .relaxed)
    }

    var isBusy: Bool { unwritten.load(ordering: .acquiring) > 0 }

    func write(_ level: Log.Level, _ text: String, _ fields: Log.Fields) {
        var entry = Entry(line: Array(Self.line(level, text, fields, journal: journal).utf8))
        if journal { entry.fields = Self.journalFields(level, entry.line, fields) }
        if isBlocking.load(ordering: .relaxed) { return put(entry) }
        unwritten.add(1, ordering: .relaxed)
        if let queue, queue.push(entry) { return }
        unwritten.subtract(1, ordering: .relaxed)
        dropped.add(1, ordering: .relaxed)
    }

    private func run(_ queue: MessageQueue<Entry>) {
        while true {
            for entry in queue.takeAll() {
                put(entry)
                unwritten.subtract(1, ordering: .releasing)
            }
            let lost = dropped.exchange(0, ordering: .relaxed)
            if lost > 0 {
                let count = [("lines", String(lost))]
                put(Array(Self.line(.warning, "log lines were dropped", count, journal: journal).utf8))
            }
        }
    }

    private func put(_ entry: Entry) {
        if !entry.fields.isEmpty, Systemd.sendToJournal(entry.fields) { return }
        put(entry.line)
    }

    private func put(_ line: [UInt8]) {
        var rest = line[...]
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
            if count > 0 {
                rest = rest.dropFirst(count)
            } else if count < 0, errno == EAGAIN {
                var wait = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
                _ = poll(&wait, 1, -1)
            } else if count < 0, errno != EINTR {
                // The write failed, probably because stderr is closed. There is nowhere to report that error.
                return
            }
        }
    }

    /// Formats a message as one line. The form is "<5>text key=value" for the systemd journal. For other
    /// output it is "2026-… notice: text key=value", or a JSON object if `json` is set.
    static func line(
        _ level: Log.Level, _ text: String, _ fields: Log.Fields, journal: Bool,
        json: Bool = Log.isJSON.load(ordering: .relaxed)
    ) -> String {
        if json, !journal { return object(level, text, fields) }
        var line = journal ? "<\(level.rawValue)>" : "\(WallClock.iso8601()) \(level.word): "
        line += oneLine(text)
        for (key, value) in fields { line += " \(key)=\(quoted(value))" }
        return line + "\n"
    }

    /// Returns the journal fields of a message, as `journalctl -o verbose` shows them. They are MESSAGE (the
    /// line without its level prefix and newline), PRIORITY, and one MATRIARCH_ field for each of `fields`.
    static func journalFields(_ level: Log.Level, _ line: [UInt8], _ fields: Log.Fields) -> [[UInt8]] {
        let message = Array("MESSAGE=".utf8) + line.dropFirst(3).dropLast()
        let own = fields.map { key, value in
            let name = key.uppercased().map { $0.isASCII && ($0.isLetter || $0.isNumber) ? $0 : "_" }
            return Array("MATRIARCH_\(String(name))=\(value)".utf8)
        }
        return [message, Array("PRIORITY=\(level.rawValue)".utf8)] + own
    }

    private static func object(_ level: Log.Level, _ text: String, _ fields: Log.Fields) -> String {
        let all = [("time", WallClock.iso8601()), ("level", level.word), ("text", text)] + fields
        let members = all.map { "\(literal($0.0)):\(literal($0.1))" }
        return "{" + members.joined(separator: ",") + "}\n"
    }

    private static func literal(_ text: String) -> String {
        var result = "\""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\"", "\\": result += "\\\(scalar)"
            case "\n": result += "\\n"
            case "\t": result += "\\t"
            case _ where scalar.value < 0x20:
                let digits = String(scalar.value, radix: 16)
                result += "\\u" + String(repeating: "0", count: 4 - digits.count) + digits
            default: result.unicodeScalars.append(scalar)
            }
        }
        return result + "\""
    }

    private static func oneLine(_ text: String) -> String {
        // Search the bytes for a line feed, because Swift treats "\r\n" as a single `Character` that differs
        // from "\n".
        let line =
            text.utf8.contains(UInt8(ascii: "\n"))
            ? text.split(whereSeparator: \.isNewline).joined(separator: "\\n") : text
        return StandardOutput.visible(line, keeping: ["\t"])
    }

    private static func quoted(_ value: String) -> String {
        let plain = !value.isEmpty && value.utf8.allSatisfy { $0 > 0x20 && $0 != 0x22 && $0 != 0x3d }
        if plain { return oneLine(value) }
        var escaped = ""
        for character in oneLine(value) {
            if character == "\"" || character == "\\" { escaped += "\\" }
            escaped.append(character)
        }
        return "\"\(escaped)\""
    }

    /// Returns whether `descriptor` is connected to the systemd journal, by comparing it with the stream that
    /// systemd identifies in JOURNAL_STREAM.
    private static func isJournal(_ descriptor: Int32) -> Bool {
        guard let stream = getenv("JOURNAL_STREAM") else { return false }
        var status = stat()
        return fstat(descriptor, &status) == 0
            && String(cString: stream) == "\(status.st_dev):\(status.st_ino)"
    }
}
