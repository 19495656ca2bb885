internal import Platform
internal import Supervision

/// What one `ArchiveRound` leaves for the next. Without it a round only repeats work.
struct ArchiveMemory: Sendable {
    struct Subject: Hashable, Sendable {
        var timeline: Timeline
        var command: String
        var library: String
    }

    private struct Refusal {
        var count: Int
        /// The segment that the primary was writing at the last refusal.
        var segment: UInt64
    }

    /// A name counts as archived after so many refusals that were each followed by an accepted segment.
    private static let refusalsOfKnownName = 2

    let subject: Subject
    /// Inherited files that are in the archive, or were reported.
    var settled: Set<String> = []
    /// Inherited files that were left to the archiver, because they had a `.ready` mark.
    var awaited: Set<String> = []
    /// The time for one file. It doubles when it runs out, so that a slow archive is served too.
    var fileLimit = Duration.seconds(30)
    /// The first file that waits for the archiver, and since when it is the first.
    var head: (name: String, since: Instant)?
    /// Why an operator's command has failed on a file, and until when that is not asked again.
    var cause: (name: String, text: String, until: Deadline)?
    /// Until then a segment that is not here may still come from a member that is about to follow.
    var siblingsAwaitedUntil: Deadline?
    private var refusals: [String: Refusal] = [:]
    private var failures = Archiver.Failures()

    init(_ subject: Subject) { self.subject = subject }

    /// A failure on the primary's own WAL shows an outage, which explains all refusals so far.
    mutating func saw(_ now: Archiver.Failures, isOnOwnFile: Bool) {
        if now != failures, isOnOwnFile { refusals = [:] }
        failures = now
    }

    mutating func noteRefusal(of name: String, writing segment: UInt64) {
        refusals[name] = Refusal(count: (refusals[name]?.count ?? 0) + 1, segment: segment)
    }

    enum Standing { case toOffer, undecided, known }

    /// - Parameter archived: the first segment of the primary's own that is not archived.
    func standing(of name: String, archived: UInt64) -> Standing {
        guard let refusal = refusals[name] else { return .toOffer }
        guard archived > refusal.segment else { return .undecided }
        return refusal.count >= Self.refusalsOfKnownName ? .known : .toOffer
    }
}
