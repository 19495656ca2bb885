import Consensus

/// Creates entries for the event history that `matriarch events` prints.
extension Node {
    func newEvent(_ kind: EventKind, _ level: EventRecord.Level, _ text: String) -> EventRecord {
        EventRecord(
            at: now, term: raft.term, member: me, kind: kind.rawValue, level: level, text: text,
            rule: decision.rule)
    }

    mutating func record(_ kind: EventKind, _ level: EventRecord.Level, _ text: String) {
        emit(.record(newEvent(kind, level, text)))
    }
}
