import Consensus

/// Recognizes WAL that `pg_resetwal` has replaced (docs/internals/wal.md: Reset WAL). Such WAL keeps its
/// timeline and usually gets a higher LSN, but it continues nothing, and the data beside it may lack any
/// commit.
extension ClusterDocument {
    static let resetText = "its WAL starts over in the middle of a timeline, as it does after pg_resetwal"

    /// Returns whether the WAL in `report` starts over at a later LSN than its timeline is known to have
    /// reached.
    func isReset(_ report: PostgresReport?) -> Bool {
        guard let origin = report?.walOrigin, report?.systemIdentifier == systemIdentifier,
            let end = report?.finalWALPosition ?? report?.position,
            let lineage = lineage(end.timeline), let begin = lineage.startLSN ?? lineage.switchLSN
        else { return false }
        return origin > begin
    }

    /// Returns whether the cluster's history has gone through a reset of the WAL after `position`.
    func hasReset(after position: WALPosition) -> Bool {
        guard let walResetEpoch else { return false }
        return activeLineages.contains { $0.epoch == walResetEpoch && $0.timeline > position.timeline }
    }

    /// Returns the document in which the timeline that the cluster started on is known to have reached `lsn`.
    /// WAL that starts over before that LSN comes from initdb or pg_upgrade, or is older than the cluster.
    func recordingStart(at lsn: LSN?) -> ClusterDocument {
        var next = self
        if let last = lineages.indices.last { next.lineages[last].startLSN = lsn }
        return next
    }
}

extension Rule {
    static let recordStart = Rule(
        name: "record-start",
        why:
            "The primary records how far its first timeline has got, to recognize a later pg_resetwal.",
        applies: { node in
            guard let lineage = node.view.lineage, lineage.startLSN == nil, lineage.switchLSN == nil else {
                return false
            }
            return node.isOpen && node.raft.canPropose && node.document?.lineages.last == lineage
                && node.postgres.report?.position?.timeline == lineage.timeline
        },
        action: { node in
            guard let document = node.document else { return .wait(nil) }
            return .propose(document.recordingStart(at: node.postgres.report?.position?.lsn), "")
        })
}
