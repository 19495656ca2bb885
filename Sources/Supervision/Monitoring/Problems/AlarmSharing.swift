import Consensus

/// Exchanges the active alarms between agents, so that each alarm is raised once and cleared once
/// (docs/internals/problems.md: Once). The alarms are sent in separate messages, so that they can't make a
/// Raft heartbeat too large.
extension Node {
    /// Adopts the cluster-wide alarms in a received message if they are newer than this agent's. If the
    /// sender's alarms are out of date, sends this agent's list to the sender.
    mutating func compareAlarms(in heard: PeerMessage, with member: MemberID) {
        guard let newer = alarms.heard(heard, at: now) else { return }
        var envelope = PeerMessage(cluster: clusterID, body: .news)
        envelope.alarms = newer
        emit(.send(envelope, to: .member(member)))
    }

    /// Sends a restarted agent the alarms that its predecessor last reported, because the new agent may have
    /// lost the file in which those alarms were saved. This must be called before the `new` report replaces
    /// the sender's previous report.
    mutating func remind(_ sender: Sender, whoReports new: MemberReport) {
        guard let last = peers.report(of: sender.member), last.nonce != sender.nonce,
            let keys = last.report.raised,
            keys != new.raised
        else { return }
        var envelope = PeerMessage(cluster: clusterID, body: .news)
        envelope.formerAlarms = keys
        // The message is sent over both connections between the two agents, because only one of them may be
        // established so far.
        emit(.send(envelope, to: .member(sender.member)))
        if let channel = peers.channel(of: sender.member) { emit(.send(envelope, to: .channel(channel))) }
    }

    /// Records the end of every alarm of the members that were removed from the cluster. The leader calls
    /// this before it discards the status reports of those members.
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
