import Consensus

/// The source of a clone. A standby tagged `clonefrom` is preferred, to spare the primary
/// (protocol: Rejoining).
extension Node {
    /// After this many failed clones in a row the primary itself is the source.
    private static let offerLimit = 2

    /// Whatever the source, the clone becomes valid only by catching up with the primary.
    var cloneSource: Upstream? {
        guard let source = view.joiningUpstream else { return sourceUpstream }
        guard jobs.failureCount(of: .clone) < Node.offerLimit, let standby = offeredStandby else {
            return source
        }
        return redirecting(source, to: standby)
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
        guard let document, let mine = myRecord, let primary = freshBeacon?.position else { return nil }
        let offered = document.members.filter { member in
            guard member.isOfferedForClones, member.id != me, isReachable(member.id),
                let heard = report(of: member.id)?.report, heard.dataState == .valid, heard.streaming,
                let theirs = heard.position, theirs.timeline == primary.timeline
            else { return false }
            return theirs.lsn.behind(primary.lsn) <= document.maximumLagOnFailover
        }
        func distance(_ member: Member) -> Int { member.region == mine.region ? 0 : 1 }
        return offered.min { (distance($0), $0.id) < (distance($1), $1.id) }
    }
}
