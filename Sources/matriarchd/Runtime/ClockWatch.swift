import Consensus
import Platform
import Supervision

/// A reading of a node's wall clock. Agents exchange readings to compare their clocks.
struct ClockReading: Codable {
    /// The wall-clock time, in milliseconds since 1970.
    var milliseconds: Int64

    init() {
        let now = WallClock.now()
        milliseconds = now.seconds * 1000 + now.nanoseconds / 1_000_000
    }

    /// Returns this reading minus the boot-clock time `instant`, in seconds. `ClockAgreement` compares clocks
    /// by this offset, which stays constant until somebody sets the wall clock.
    func offset(from instant: Instant) -> Int64 {
        (milliseconds - (instant - Instant.zero).milliseconds) / 1000
    }

    static var ownOffset: Int64 { ClockReading().offset(from: BootClock.now()) }
}

/// Compares this member's wall clock with those of the other members. Scheduled backups, backup expiry and
/// scheduled commands run only while the clocks agree.
final class ClockWatch {
    private static let interval = Duration.seconds(60)
    /// The shorter polling interval that is used while the clocks are not known to agree.
    private static let closeInterval = Duration.seconds(1)

    private let node: any NodeView
    private let peers: PeerRequestDispatcher
    var onVerdict: (Problem?) -> Void = { _ in }

    private var agreement = ClockAgreement(own: ClockReading.ownOffset)
    /// When the last poll of the other members ended; nil while a poll is in progress.
    private var askedAt: Instant? = .zero
    private var isAlarmed = false

    init(node: any NodeView, peers: PeerRequestDispatcher) {
        (self.node, self.peers) = (node, peers)
        peers.serve(PeerRequests.clock) { _, reply in reply(ClockReading()) }
    }

    var verdict: ClockAgreement.ClockVerdict { agreement.verdict(on: ClockReading.ownOffset) }

    /// The wall-clock time in seconds since 1970; nil unless this clock agrees with the majority of the
    /// clocks.
    var now: Int64? {
        let reading = ClockReading()
        let isAgreed = agreement.verdict(on: reading.offset(from: BootClock.now())) == .agreed
        return isAgreed ? reading.milliseconds / 1000 : nil
    }

    /// A description of the problem with this member's clock; nil if none is known. The text does not change
    /// while the problem lasts.
    var trouble: String? {
        switch verdict {
        case .agreed, .unknown: nil
        case .disputed:
            "the clock of \(node.me) disagrees with the other members' clocks by more than "
                + "\(ClockAgreement.tolerance) s. Check NTP on all members"
        case .stepped:
            "the clock of \(node.me) has just been changed. If the new time is right, do nothing: it is "
                + "trusted after \(ClockAgreement.settlingTime.wholeSeconds / 60) min"
        }
    }

    /// Polls the other members' clocks if a poll is due. The agent calls this after every event that the node
    /// handles, so it must be cheap.
    func follow() {
        let pause = verdict == .agreed && !isAlarmed ? Self.interval : Self.closeInterval
        guard let askedAt, askedAt.elapsed >= pause, let document = node.document,
            node.settings.member.kind == .data
        else { return }
        self.askedAt = nil
        let (me, voters) = (node.me, document.voters)
        let asked = voters.all.count < 3 ? Array(Set(voters.all + node.dataMembers)) : voters.all
        peers.askAll(asked.filter { $0 != me }, PeerRequests.clock, "") { [self] answers in
            self.askedAt = BootClock.now()
            guard voters.isMajority({ $0 == me || answers[$0] != nil }) else { return }
            let clocks = answers.all.map { (member: $0.member, offset: $0.value.offset(from: $0.arrivedAt)) }
            agreement.heard(clocks, own: ClockReading.ownOffset, at: BootClock.now())
            announce()
        }
    }

    private func announce() {
        let held = "does not take scheduled backups, expire backups or run scheduled commands"
        let alarm: String? =
            switch verdict {
            case .agreed, .unknown: nil
            case .disputed(let ahead, let other):
                "is \(abs(ahead)) s \(ahead > 0 ? "ahead of" : "behind") the clock of \(other), and "
                    + "does not agree with a majority of the members. A primary with such a clock \(held)"
            case .stepped(let step):
                "was set \(step > 0 ? "forward" : "back") by \(abs(step)) s: for "
                    + "\(ClockAgreement.settlingTime.wholeSeconds / 60) minutes this member \(held)"
            }
        isAlarmed = alarm != nil
        let remedy = "correct the clocks, and run chrony on each member"
        onVerdict(alarm.map { .alarm(.clockDiffers, "its clock \($0)", remedy: remedy) })
    }
}
