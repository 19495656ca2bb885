import Platform

/// The calls about alarms that the hook has not yet accepted. A call stays in the queue until it succeeds.
///
/// Calls about the same alarm keep their order. A call that fails does not hold up calls about other alarms,
/// because a hook may fail for only one kind of call.
struct AlarmCallQueue {
    struct Entry: Hashable, Codable {
        var call: HookCall
        /// When the call was queued, in ISO 8601 format.
        var queued: String
        /// What went wrong in the latest attempt; nil before the first attempt.
        var failure: String?
        var failures = 0
        /// Whether the call has had to wait, for its own retry or for an earlier call about the same alarm.
        var isLate = false
        var number = 0
        var dueAt = Instant.zero

        private enum CodingKeys: String, CodingKey { case call, queued, failure }

        /// The call to make now. The text of a late call says when the alarm really began or ended.
        var attempt: HookCall {
            var call = call
            if isLate, let text = call.arguments.popLast() {
                call.arguments.append("\(text) [sent late: this happened at \(queued)]")
            }
            return call
        }
    }

    static let capacity = 100

    private(set) var entries: [Entry] = []
    private var lastNumber = 0

    /// The entries to save for the next agent process. Nothing is saved while no call has failed.
    var undelivered: [Entry] { entries.contains { $0.failure != nil } ? entries : [] }

    /// Adds a call at the end of the queue.
    ///
    /// - Returns: The oldest call if it had to be dropped because the queue is full, and nil otherwise.
    mutating func add(_ entry: Entry) -> HookCall? {
        var entry = entry
        lastNumber += 1
        entry.number = lastNumber
        entries.append(entry)
        dropOutdatedEnds()
        return entries.count > Self.capacity ? entries.removeFirst().call : nil
    }

    /// The first entry for each alarm. Only these may be attempted.
    private var heads: [Entry] {
        var seen: Set<String?> = []
        return entries.filter { seen.insert($0.call.alarmID).inserted }
    }

    /// Returns the entry to attempt next. New calls go before retries, which may each hang until the timeout.
    func next(at now: Instant) -> Entry? {
        heads.first { $0.failure == nil } ?? heads.first { $0.dueAt <= now }
    }

    /// The time of the next retry; nil if the queue is empty.
    var nextDue: Instant? { heads.map(\.dueAt).min() }

    mutating func finished(_ entry: Entry, failure: String?, at now: Instant) {
        guard let index = entries.firstIndex(where: { $0.number == entry.number }) else { return }
        guard let failure else {
            entries.remove(at: index)
            return retryNow()
        }
        (entries[index].failure, entries[index].failures) = (failure, entry.failures + 1)
        entries[index].dueAt = now + HookProgram.pause(after: entry.failures + 1)
        dropOutdatedEnds()
    }

    /// Makes all failed calls due, because the hook may have been repaired.
    mutating func retryNow() { for index in entries.indices { entries[index].dueAt = .zero } }

    /// Drops the failed call for an alarm's end if that alarm has begun again, so that a hook which fails
    /// only for `resolved` still hears every alarm. Then marks the calls that have to wait as late.
    private mutating func dropOutdatedEnds() {
        let all = entries
        entries.removeAll { entry in
            entry.failure != nil && entry.call.isEndOfAlarm
                && all.contains { $0.number > entry.number && $0.call.alarmID == entry.call.alarmID }
        }
        let failing = Set(entries.filter { $0.failure != nil }.map(\.call.alarmID))
        for index in entries.indices where failing.contains(entries[index].call.alarmID) {
            entries[index].isLate = true
        }
    }
}
