import Consensus

/// Chooses the server from which this member is cloned (docs/internals/rejoin.md: Clones). A standby tagged
/// `clonefrom` is preferred, to keep the load off the primary. If the primary has damaged pages, any healthy
/// standby is preferred.
extension Node {
    /// The number of consecutive failed clones after which the next source is tried. The primary is tried
    /// last.
    private static let offerLimit = 2

    /// The server to clone from, or nil if none is known. Whichever server is used, the cloned data becomes
    /// valid only after it has caught up with the primary.
    var cloneSource: Upstream? {
        guard let source = view.joiningUpstream else { return sourceUpstream }
        let failures = max(0, jobs.failureCount(of: .clone) - rejoin.damagedSources.count)
        if failures < Node.offerLimit, let standby = preferredCloneStandby {
            return view.redirecting(source, to: standby)
        }
        guard isDamagedSource(source.member) else { return source }
        let standbys = cloneableStandbys.filter { peers.report(of: $0.id)?.report.isReplayHeld != true }
        let turns = standbys.map { view.redirecting(source, to: $0) } + [source]
        return turns[failures / Node.offerLimit % turns.count]
    }

    func isDamagedSource(_ member: MemberID) -> Bool {
        rejoin.hasJustMetDamage(in: member, at: now) || damage(of: member) != nil
    }

    /// A member tagged `clonefrom` whose first status report this agent is still waiting for, or nil if there
    /// is no reason to wait. A newly started agent delays its clone for such a report by at most one lease
    /// duration.
    var awaitedCloneSource: MemberID? {
        guard let document, now - startedAt < raft.timings.lease, preferredCloneStandby == nil else {
            return nil
        }
        return document.members.first { member in
            member.isOfferedForClones && member.id != me && member.id != document.primary?.member
                && peers.report(of: member.id) == nil
        }?.id
    }

    /// The nearest healthy standby that is tagged `clonefrom` and is at most `maximum_lag_on_failover` behind
    /// the primary, or nil if there is none.
    private var preferredCloneStandby: Member? {
        guard let document, let primary = freshBeacon?.position else { return nil }
        return cloneableStandbys.first { member in
            guard member.isOfferedForClones, let theirs = peers.report(of: member.id)?.report.position else {
                return false
            }
            return theirs.lsn.behind(primary.lsn) <= document.maximumLagOnFailover
        }
    }

    /// The standbys that are fit to be cloned, with those in this member's region first. Each streams on the
    /// primary's timeline, has no known damaged pages, and reports no `differences` from the primary.
    private var cloneableStandbys: [Member] {
        guard let document, let mine = myRecord, let primary = freshBeacon?.position else { return [] }
        let standbys = document.members.filter { member in
            guard member.id != me, isReachable(member.id), !isDamagedSource(member.id),
                differences(of: member.id, from: document.primary?.member ?? member.id).isEmpty,
                let heard = peers.report(of: member.id)?.report
            else { return false }
            return heard.dataState == .valid && heard.streaming
                && heard.position?.timeline == primary.timeline
        }
        func distance(_ member: Member) -> Int { member.region == mine.region ? 0 : 1 }
        return standbys.sorted { (distance($0), $0.id) < (distance($1), $1.id) }
    }
}
