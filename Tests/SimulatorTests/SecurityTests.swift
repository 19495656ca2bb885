import Consensus
import Supervision
import TestSupport
import Testing

@testable import Simulator

/// Rotations and changes of TLS on a running cluster (protocol: Security).
@Suite struct SecurityTests {
    typealias Precaution = World.Precaution

    enum Loss: CaseIterable { case primary, agentOfPrimary, standby, everything }

    private func whole(before precaution: Precaution, members: Int = 3) -> Cluster {
        let cluster = Cluster(members, lease: .seconds(2)) { options in
            (options.synchronousMode, options.beginsWithTLS) = (.quorum, precaution != .tlsOn)
            options.writeInterval = .milliseconds(50)
        }
        settle(cluster)
        cluster.run(for: .seconds(3))
        return cluster
    }

    private func settle(_ cluster: Cluster, sourceLocation: SourceLocation = #_sourceLocation) {
        cluster.run(for: .seconds(1))
        let took = cluster.run(within: .seconds(60)) { $0.isWhole }
        #expect(
            took != nil, "\(cluster.complaint ?? "") \(cluster.traceTail)", sourceLocation: sourceLocation)
        #expect(cluster.lostWrites == 0, sourceLocation: sourceLocation)
        #expect(cluster.violation == nil, "\(cluster.traceTail)", sourceLocation: sourceLocation)
    }

    private func take(_ precaution: Precaution, _ cluster: Cluster, at member: MemberID) {
        cluster.world.take(precaution, at: cluster.machine(member))
    }

    private func isDone(_ precaution: Precaution, _ cluster: Cluster) -> Bool {
        guard let document = cluster.document, let security = document.security else { return false }
        let machines = cluster.world.machines
        let password = document.credentials.replicationPassword
        return switch precaution {
        case .secret:
            security.secret?.former == nil && !security.keys.isFormerValid
                && machines.allSatisfy { $0.secretFile == security.secret?.current }
        case .replicationPassword:
            password != "r" && machines.allSatisfy { $0.postgres.replicationPassword == password }
        case .operatorPassword: security.operatorPasswordRevision > 0
        case .tlsOn: security.tls == .required
        case .tlsOff: security.tls == .off
        }
    }

    @Test(arguments: Precaution.allCases)
    func clientsNoticeNothing(_ precaution: Precaution) throws {
        let cluster = whole(before: precaution)
        let (primary, term) = (try #require(cluster.primary), cluster.highestTerm)
        cluster.forgetGaps()
        take(precaution, cluster, at: primary == "a" ? "b" : "a")
        settle(cluster)
        #expect(isDone(precaution, cluster))
        #expect(cluster.primary == primary && cluster.highestTerm == term)
        #expect(cluster.longestGap < .milliseconds(200), "\(cluster.longestGap)")
    }

    /// The moments cover each document that a change commits, and each configuration in between.
    @Test(.tags(.longSweep), arguments: Precaution.allCases, Loss.allCases)
    func aLossAtAnyMomentIsSurvived(_ precaution: Precaution, _ loss: Loss) throws {
        for moment in [2, 8, 40, 250, 500, 850] {
            let cluster = whole(before: precaution)
            let primary = try #require(cluster.primary)
            let lost: [MemberID] =
                switch loss {
                case .primary, .agentOfPrimary: [primary]
                case .standby: [primary == "c" ? "b" : "c"]
                case .everything: ["a", "b", "c"]
                }
            let before = cluster.document?.security
            take(precaution, cluster, at: primary)
            cluster.run(for: .milliseconds(moment))
            lost.forEach(loss == .agentOfPrimary ? cluster.killAgent : cluster.crash)
            if loss != .everything {
                cluster.run(for: .seconds(8))
                let written = cluster.acknowledgedWrites
                cluster.run(for: .seconds(1))
                #expect(cluster.acknowledgedWrites > written, "at \(moment) ms: \(cluster.traceTail)")
            }
            lost.forEach(loss == .agentOfPrimary ? cluster.startAgent : cluster.boot)
            settle(cluster)
            // A request that only the lost leader knew of is lost whole.
            #expect(isDone(precaution, cluster) || cluster.document?.security == before, "at \(moment) ms")
        }
    }

    @Test(arguments: [Precaution.secret, .replicationPassword])
    func aMemberThatWasAwayCatchesUpWhenItIsNeededForTheMajority(_ precaution: Precaution) throws {
        let cluster = whole(before: precaution)
        let primary = try #require(cluster.primary)
        let away: MemberID = primary == "c" ? "b" : "c"
        cluster.crash(away)
        take(precaution, cluster, at: primary)
        cluster.run(for: .seconds(2.5))
        let security = try #require(cluster.document?.security)
        #expect(
            precaution == .secret ? security.behind == [away] : security.formerReplicationPasswords == ["r"])
        cluster.crash(primary)
        cluster.boot(away)
        #expect(cluster.run(within: .seconds(30)) { $0.primary != nil } != nil, "\(cluster.traceTail)")
        cluster.boot(primary)
        settle(cluster)
        #expect(isDone(precaution, cluster))
    }

    /// The standby with the most WAL may not lead, and has not got the new password.
    @Test func aPullReachesASourceWithTheFormerPassword() throws {
        let cluster = Cluster(5, lease: .seconds(2)) { options in
            (options.tags["c"], options.writeInterval) = (["nofailover"], .milliseconds(50))
        }
        settle(cluster)
        let primary = try #require(cluster.primary)
        let source = cluster.machine(primary).index
        for other in cluster.world.machines where other.id != "c" {
            cluster.world.network.cut(source, other.index, .replication)
        }
        cluster.run(for: .milliseconds(500))
        cluster.world.network.cut(source, cluster.machine("c").index, .replication)
        cluster.run(for: .milliseconds(10))
        let fullest = cluster.machine("c").postgres.position.lsn
        take(.replicationPassword, cluster, at: primary)
        cluster.run(for: .milliseconds(100))
        cluster.crash(primary)
        #expect(cluster.run(within: .seconds(30)) { $0.primary != nil } != nil, "\(cluster.traceTail)")
        #expect(cluster.document?.credentials.replicationPassword != "r")
        #expect(try #require(cluster.document?.lineages.last?.switchLSN) >= fullest)
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    @Test func aSecondRotationWaitsForTheMemberThatMissedTheFirst() throws {
        let cluster = whole(before: .secret, members: 4)
        let primary = try #require(cluster.primary)
        cluster.crash("d")
        take(.secret, cluster, at: primary)
        cluster.run(for: .seconds(5))
        let first = try #require(cluster.document?.security?.secret)
        take(.secret, cluster, at: primary)
        cluster.run(for: .seconds(1))
        #expect(cluster.document?.security?.secret == first)
        cluster.ask(.removeMember("d"), of: primary)
        #expect(
            cluster.run(within: .seconds(30)) { $0.document?.security?.secret?.former == nil } != nil,
            "\(cluster.traceTail)")
        cluster.boot("d")
        #expect(!cluster.machine("d").sharesSecret(with: cluster.machine(primary)))
    }

    @Test func aJoinerWithTheFormerSecretIsAdmittedOnlyWithTheNewFile() throws {
        let cluster = whole(before: .secret)
        let primary = try #require(cluster.primary)
        cluster.crash(primary == "c" ? "b" : "c")
        take(.secret, cluster, at: primary)
        cluster.run(for: .seconds(5))
        cluster.join("d")
        cluster.run(for: .seconds(10))
        #expect(cluster.document?.member("d") == nil)
        cluster.world.handOutSecret()
        #expect(cluster.run(within: .seconds(30)) { $0.follows("d") } != nil, "\(cluster.traceTail)")
    }
}
