internal import Platform
internal import Supervision

/// The in-memory state that one run of the periodic archiving job (`ArchiveMaintenanceRun`) passes to the
/// next run. Losing this state is harmless: the next run only repeats some work.
///
/// An *inherited* file is a WAL file that a former primary wrote (see `InheritedWAL`).
struct ArchiveRunState: Sendable {
    /// The timeline and the archive settings for which the state is valid.
    struct TimelineArchiveSettings: Hashable, Sendable {
        var timeline: Timeline
        var command: String
        var library: String
    }

    /// Records the attempts to archive one file that failed without a known cause. The archive may have been
    /// down, or it may already have the file.
    private struct ArchiveRefusalRecord {
        var count: Int
        /// The number of the WAL segment that the primary was writing at the time of the last refusal.
        var segment: UInt64
    }

    /// The number of refusals after which a file is assumed to be in the archive already. After each refusal
    /// the archive must have accepted a newer segment, which shows that the archive works.
    private static let refusalsOfKnownName = 2

    let subject: TimelineArchiveSettings
    /// The names of the inherited files that need no more work, because they are in the archive or were
    /// reported as a gap.
    var settled: Set<String> = []
    /// The names of the inherited files that were left to Postgres' archiver, because they were already
    /// marked `.ready`.
    var awaited: Set<String> = []
    /// The timeout for archiving one file. It is doubled each time it expires, so that archiving to a slow
    /// archive succeeds eventually.
    var fileLimit = Duration.seconds(30)
    /// The first file in the archiver's queue, and the time at which it was first seen in that place; nil
    /// while the queue is empty.
    var head: (name: String, since: Instant)?
    /// The cached error message of the operator's `archive_command` for the file `name`. The agent does not
    /// run the command on that file again before the deadline `until`.
    var cause: (name: String, text: String, until: Deadline)?
    /// The deadline until which the agent waits for another member to supply a segment that is missing here.
    /// That member may not be following this primary yet. The value is nil until a file is found missing.
    var siblingsAwaitedUntil: Deadline?
    private var refusals: [String: ArchiveRefusalRecord] = [:]
    private var failures = Archiver.FailureCounters()

    init(_ subject: TimelineArchiveSettings) { self.subject = subject }

    /// Records the archiver's current failure counters. A new failure on the primary's own WAL shows that the
    /// archive is down. That outage could explain all refusals so far, so they are forgotten.
    mutating func saw(_ now: Archiver.FailureCounters, isOnOwnFile: Bool) {
        if now != failures, isOnOwnFile { refusals = [:] }
        failures = now
    }

    mutating func noteRefusal(of name: String, writing segment: UInt64) {
        refusals[name] = ArchiveRefusalRecord(count: (refusals[name]?.count ?? 0) + 1, segment: segment)
    }

    /// What the refusals so far say about a file: it should be offered to the archive (`toOffer`), it must
    /// wait until the archive has accepted a newer segment (`undecided`), or it is assumed to be in the
    /// archive (`known`).
    enum RefusedFileStatus { case toOffer, undecided, known }

    /// Decides from the recorded refusals whether the file `name` should be offered to the archive again.
    ///
    /// - Parameter archived: The number of the first unarchived segment on the primary's own timeline.
    func standing(of name: String, archived: UInt64) -> RefusedFileStatus {
        guard let refusal = refusals[name] else { return .toOffer }
        guard archived > refusal.segment else { return .undecided }
        return refusal.count >= Self.refusalsOfKnownName ? .known : .toOffer
    }
}
