import Consensus

/// What agents tell each other of open alarms (docs/internals/problems.md: Once). It goes in messages of its
/// own, so that no heartbeat can grow too large by it.
extension Node {
    mutating func compareAlarms(in heard: Envelope, with member: MemberID) {
        guard let newer = alarms.heard(heard, at: now) else { return }
        var envelope = Envelope(cluster: clusterID, body: .news)
        envelope.alarms = newer
        emit(.send(envelope, to: .member(member)))
    }

    /// A member's new agent may lack the file of the one before. Called before its report is taken.
    mutating func remind(_ sender: Sender, whoReports new: MemberReport) {
        guard let last = report(of: sender.member), last.nonce != sender.nonce, let keys = last.report.raised,
            keys != new.raised
        else { return }
        var envelope = Envelope(cluster: clusterID, body: .news)
        envelope.formerAlarms = keys
        // Only one of the two links may be up yet.
        emit(.send(envelope, to: .member(sender.member)))
        if let channel = peers.channel(of: sender.member) { emit(.send(envelope, to: .channel(channel))) }
    }

    /// On the leader, before it forgets their reports.
    mutating func endAlarms(ofMembersNotIn document: ClusterDocument) {
        for heard in peers.reports where document.member(heard.member) == nil {
            for key in heard.report.raised ?? [] {
                var event = newEvent(
                    .resolved, .notice, "\(heard.member) was removed, so its alarm \(key.kind) is cleared")
                event.alarm = key
                emit(.record(event))
            }
        }
    }
}
