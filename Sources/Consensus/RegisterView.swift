/// A summary of the *register*, which holds a member's accepted and committed versions of the replicated
/// document. The summary contains what Raft reads at every step, and is rebuilt whenever either version
/// changes.
///
/// Documents are large and of a generic type, so the summary saves each step from copying them.
struct RegisterView: Hashable, Sendable {
    /// A member that the accepted document lists, with the instance (the ID of the state directory) that the
    /// document records for it.
    struct ListedMember: Hashable, Sendable {
        var member: MemberID
        var instance: StateDirectoryID?
    }

    var accepted = Version.none
    var committed = Version.none
    /// The lease duration in the accepted document, or nil while the register is empty.
    var lease: Duration?
    var committedLease: Duration?
    /// The voters in the *accepted* document, which are in force even before that document is committed
    /// (protocol: Voter changes). The value is nil while the register is empty.
    var voters: Voters?
    /// All members that receive the document or have a vote, sorted by name.
    var seats: [ListedMember] = []

    /// The longer of the lease durations in the accepted and the committed document. A promise not to elect
    /// another leader must outlast this duration, and so must the wait before voting after a reboot.
    var longestLease: Duration { max(lease ?? .zero, committedLease ?? .zero) }

    func instance(of member: MemberID) -> StateDirectoryID? {
        seats.first { $0.member == member }?.instance
    }

    init() {}

    init<Document>(_ hard: HardState<Document>) {
        guard let accepted = hard.accepted else { return }
        self.accepted = accepted.version
        committed = hard.committedVersion
        lease = accepted.document.lease
        committedLease = hard.committed?.document.lease
        voters = accepted.document.voters
        seats = Voters(accepted.document.recipients + accepted.document.voters.all).current.map {
            ListedMember(member: $0, instance: accepted.document.instance(of: $0))
        }
    }
}
