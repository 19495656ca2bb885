import Consensus
import Supervision

/// I39, I40: between two sites no acknowledged write disappears unless a command warned of that loss, and a
/// site that `standby_source` was to keep closed acknowledges nothing.
///
/// One instance judges both sites. The operator tells it what the commands have answered.
final class SiteChecker: Checker {
    /// What is known of one site.
    struct Site {
        /// For each branch of the WAL, the LSN up to which this site must keep it.
        var owed: [Int: LSN] = [:]
        /// The WAL with which the site was last promoted from a standby cluster.
        var promotedWith: Log?
        var isFollowing = false
        var isLeaving = false
        /// What the other site owed when the leader accepted `cluster promote`. No command can warn of a
        /// later write.
        var owedAtCommand: [Log]?
        /// A command has warned that the site gives up the writes that the other site lacks.
        var isLossAnnounced = false
        /// `cluster promote --force` has warned here since the site last began to follow.
        var isForced = false
        /// The operator has set `standby_source` to keep the site closed.
        var mustStayClosed = false

        var logs: [Log] { owed.sorted { $0.key < $1.key }.map { Log(branch: $0.key, end: $0.value) } }
    }

    let name = "I39 I40 sites"
    let sights: [Sight] = [.synchronous, .history, .write]
    private var sites = [Site(), Site()]

    subscript(world: World) -> Site {
        get { sites[world.main == nil ? 0 : 1] }
        set { sites[world.main == nil ? 0 : 1] = newValue }
    }

    func observe(_ seen: Observation, in world: World) -> String? {
        guard let document = world.newestCommitted?.document, let other = world.main ?? world.neighbours.first
        else { return nil }
        switch seen {
        case .acknowledged(let machine, let log):
            if self[world].mustStayClosed {
                return "\(machine.id) acknowledges a write despite standby_source"
            }
            // In mode `off` a primary that was replaced may acknowledge what nobody promised to keep.
            if document.primary?.member == machine.id || !document.durability.allowsLoss {
                owe(log, at: world)
            }
            return nil
        case .promoted(let machine, _, let log): return promoted(machine, log, document, beside: other)
        case .persisting(let machine, let state):
            if machine.agent.node?.isLeader == true, !self[world].isLeaving {
                let isAccepted = state.hard.accepted?.document.source?.end != nil
                self[world].owedAtCommand = isAccepted ? self[world].owedAtCommand ?? self[other].logs : nil
            }
            return committed(document, by: machine, beside: other)
        default: return nil
        }
    }

    private func owe(_ log: Log, at world: World) {
        self[world].owed[log.branch] = max(self[world].owed[log.branch] ?? .zero, log.end)
    }

    /// The first write that `site` owes and none of the logs holds.
    func missing(of site: World, owing: [Log]? = nil, in logs: [Log]) -> WALPosition? {
        (owing ?? self[site].logs).first { owed in !logs.contains { site.wal.contains(owed, in: $0) } }
            .map(site.wal.position)
    }

    private func promoted(_ machine: Machine, _ log: Log, _ document: ClusterDocument, beside other: World)
        -> String?
    {
        let world = machine.world
        if document.source != nil {
            self[world].promotedWith = log
            for owed in self[other].logs where world.wal.contains(owed, in: log) { owe(owed, at: world) }
        }
        guard let lost = missing(of: world, in: [log]) else { return nil }
        if !document.durability.allowsLoss {
            return "\(machine.id) is promoted without the writes up to \(lost)"
        }
        for owed in self[world].logs where !world.wal.contains(owed, in: log) {
            self[world].owed[owed.branch] = nil
        }
        return nil
    }

    private func committed(_ document: ClusterDocument, by machine: Machine, beside other: World) -> String? {
        let (world, before) = (machine.world, self[machine.world])
        (self[world].isFollowing, self[world].isLeaving) = (
            document.followsSource, document.source?.end != nil
        )
        if document.refusesWrites { self[world].mustStayClosed = false }
        if self[world].isLeaving { self[world].owedAtCommand = nil }
        if self[world].isLeaving, !before.isLeaving, !before.isForced,
            let lost = missing(
                of: other, owing: before.owedAtCommand,
                in: world.machines.compactMap { $0.postgres.directory?.log })
        {
            return "the site is promoted without the writes up to \(lost), and no command has warned of it"
        }
        guard document.followsSource, !before.isFollowing else { return nil }
        let kept =
            other.machines.compactMap { $0.postgres.directory?.log }
            + [self[other].promotedWith].compactMap(\.self)
        let lost = before.isLossAnnounced ? nil : missing(of: world, in: kept)
        (self[world].owed, self[world].isLossAnnounced, self[world].isForced) = ([:], false, false)
        return lost.map {
            "the demoted site gives up the writes up to \($0), and no command has warned of it"
        }
    }
}
