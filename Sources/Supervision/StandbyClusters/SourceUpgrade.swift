import Consensus

// This file handles a major upgrade of the source that a standby cluster follows. `pg_upgrade` gives the
// source a new system identifier, so the standby cluster can continue only by cloning the source again
// (protocol: Standby clusters).

extension Node {
    /// Returns the reason why `server` can be neither followed nor cloned if its system identifier differs
    /// from the cluster's. Otherwise returns nil.
    func otherSystem(at server: SourceClusterStatus.SourceServer) -> String? {
        guard let system = document?.systemIdentifier, server.systemIdentifier != system else { return nil }
        guard let major = server.upgrade?.upperBound else {
            return "its system identifier is \(server.systemIdentifier), and this cluster's is \(system)"
        }
        return "it runs PostgreSQL \(major) with another system identifier, as after a major "
            + "upgrade. To follow it, run `matriarch upgrade --to \(major)` on this cluster, which "
            + "clones the source cluster again"
    }

    var otherSystemAtSource: String? { leadership?.source.last?.view.server.flatMap(otherSystem) }

    /// The answer that refuses or postpones `matriarch reinit` for the leader of a standby cluster, because
    /// the source can't be cloned now. Nil if the source can be cloned.
    var refusalToCloneSource: CommandAnswer? {
        guard let look = leadership?.source.last?.view else {
            return .tryAgain(
                "the command was not carried out, because the first check of the source cluster has "
                    + "not finished. Try again in a moment")
        }
        guard look.server != nil else {
            return .refused(
                "the source cluster can't be cloned: \(look.silence). Repeat the command when "
                    + "that cluster answers. If it has "
                    + "had a major upgrade, run `matriarch upgrade` instead")
        }
        return otherSystemAtSource.map {
            .refused("the source cluster is now a different database system: \($0)")
        }
    }

    /// Handles `matriarch upgrade` on a standby cluster whose source has been upgraded. The cluster adopts
    /// the source's new system identifier, which makes every member clone its data again.
    mutating func handleStandbyClusterUpgradeCommand(
        to programs: PostgresPrograms, dryRun: Bool, _ document: ClusterDocument
    )
        -> CommandAnswer
    {
        if let reason = changesBlocked(document) { return .tryAgain(reason) }
        if let refusal = refusalToEndPause(of: document.members.map(\.id)) { return refusal }
        if let reason = mixedVersions { return .refused(reason) }
        guard let look = leadership?.source.last?.view else {
            return .tryAgain(
                "the command was not carried out, because the first check of the source cluster has "
                    + "not finished. Try again in a moment")
        }
        guard let server = look.server, server.isPrimary, let majors = server.upgrade,
            let system = document.systemIdentifier, server.systemIdentifier != system
        else {
            return .refused(
                "a standby cluster must run the same PostgreSQL version as its source: upgrade "
                    + "the source first, or run `matriarch cluster promote`")
        }
        guard majors.upperBound == programs.major else {
            return .refused(
                "a standby cluster must run the same version as its source, and the source cluster "
                    + "runs PostgreSQL \(majors.upperBound): use --to \(majors.upperBound)")
        }
        let lines = [
            "all members will stop PostgreSQL \(majors.lowerBound). The leader will then clone "
                + "\(server.host), and the others will clone the leader",
            "until the clone is complete, the cluster serves no reads, and can't be promoted",
            "each member keeps its old data in <data_directory>.previous until its new clone is streaming",
        ]
        if dryRun { return CommandAnswer(verdict: .accepted, lines: lines, target: me) }
        let known = document.upgrade?.systems ?? []
        let upgrade = MajorUpgrade(
            id: MajorUpgrade.id(after: Version(term: raft.term, index: raft.hard.acceptedVersion.index)),
            from: majors.lowerBound, to: programs.major, programs: programs.directory, member: me,
            term: raft.term,
            awaited: [], systems: known.contains(system) ? known : known + [system])
        record(
            .upgrade, .notice,
            "the source cluster is being cloned again for PostgreSQL \(programs.major) "
                + "at an operator's request")
        stepRaft(.propose(document.following(upgrade, of: server)))
        return CommandAnswer(verdict: .accepted, lines: lines, target: me)
    }
}
