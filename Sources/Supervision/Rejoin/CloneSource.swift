import Consensus

/// The source of a clone. A standby tagged `clonefrom` is preferred, to spare the primary, and any standby to
/// a primary with damaged pages (protocol: Rejoining).
extension Node {
    /// After this many failed clones in a row the next member is the source, and at last the primary.
    private static let offerLimit = 2

    /// Whatever the source, the clone becomes valid only by catching up with the primary.
    var cloneSource: Upstream? {
        guard let source = view.joiningUpstream else { return sourceUpstream }
        let failures = max(0, jobs.failureCount(of: .clone) - rejoin.damagedSources.count)
        if failures < Node.offerLimit, let standby = offeredStandby {
            return redirecting(source, to: standby)
        }
        guard isDamagedSource(source.member) else { return source }
        let standbys = soundStandbys.filter { report(of: $0.id)?.report.isReplayHeld != true }
        let turns = standbys.map { redirecting(source, to: $0) } + [source]
        return turns[failures / Node.offerLimit % turns.count]
    }

    func isDamagedSource(_ member: MemberID) -> Bool {
        rejoin.hasJustMetDamage(in: member, at: now) || damage(of: member) != nil
    }

    /// The same connection, but to another member.
    func redirecting(_ upstream: Upstream, to member: Member) -> Upstream {
        var other = upstream
        (other.member, other.address, other.port) = (member.id, member.address, member.postgresPort)
        other.tls?.isOwnCertificate = view.security?.ownCertificates.contains(member.id) ?? false
        return other
    }

    /// A member tagged `clonefrom` that has no report yet. A newly started agent waits at most one lease for
    /// it.
    var unheardOffer: MemberID? {
        guard let document, now - startedAt < raft.timings.lease, offeredStandby == nil else { return nil }
        return document.members.first { member in
            member.isOfferedForClones && member.id != me && member.id != document.primary?.member
                && report(of: member.id) == nil
        }?.id
    }

    /// The nearest standby tagged `clonefrom` that holds about what the primary has.
    private var offeredStandby: Member? {
        guard let document, let primary = freshBeacon?.position else { return nil }
        return soundStandbys.first { member in
            guard member.isOfferedForClones, let theirs = report(of: member.id)?.report.position else {
                return false
            }
            return theirs.lsn.behind(primary.lsn) <= document.maximumLagOnFailover
        }
    }

    /// The standbys that stream on the primary's timeline, do not differ from the primary and have no known
    /// damage, the nearest first.
    private var soundStandbys: [Member] {
        guard let document, let mine = myRecord, let primary = freshBeacon?.position else { return [] }
        let standbys = document.members.filter { member in
            guard member.id != me, isReachable(member.id), !isDamagedSource(member.id),
                differences(of: member.id, from: document.primary?.member ?? member.id).isEmpty,
                let heard = report(of: member.id)?.report
            else { return false }
            return heard.dataState == .valid && heard.streaming
                && heard.position?.timeline == primary.timeline
        }
        func distance(_ member: Member) -> Int { member.region == mine.region ? 0 : 1 }
        return standbys.sorted { (distance($0), $0.id) < (distance($1), $1.id) }
    }
}
