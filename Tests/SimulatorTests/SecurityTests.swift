import Consensus
import Supervision
import Testing

@testable import Simulator

/// Rotations and changes of TLS on a running cluster (protocol: Security).
@Suite struct SecurityTests {
    typealias Precaution = World.Precaution

    enum Loss: CaseIterable { case primary, agentOfPrimary, standby, everything }

    private func whole(before precaution: Precaution, members: Int = 3) -> Herd {
        let herd = Herd(members, lease: .seconds(2)) { options in
            (options.synchronousMode, options.beginsWithTLS) = (.quorum, precaution != .tlsOn)
            options.writeInterval = .milliseconds(50)
        }
        settle(herd)
        herd.run(for: .seconds(3))
        return herd
    }

    private func settle(_ herd: Herd, sourceLocation: SourceLocation = #_sourceLocation) {
        herd.run(for: .seconds(1))
        let took = herd.run(within: .seconds(60)) { $0.isWhole }
        #expect(took != nil, "\(herd.complaint ?? "") \(herd.traceTail)", sourceLocation: sourceLocation)
        #expect(herd.lostWrites == 0, sourceLocation: sourceLocation)
        #expect(herd.violation == nil, "\(herd.traceTail)", sourceLocation: sourceLocation)
    }

    private func take(_ precaution: Precaution, _ herd: Herd, at member: MemberID) {
        herd.world.take(precaution, at: herd.machine(member))
    }

    private func isDone(_ precaution: Precaution, _ herd: Herd) -> Bool {
        guard let document = herd.document, let security = document.security else { return false }
        let machines = herd.world.machines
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
        let herd = whole(before: precaution)
        let (primary, term) = (try #require(herd.primary), herd.highestTerm)
        herd.forgetGaps()
        take(precaution, herd, at: primary == "a" ? "b" : "a")
        settle(herd)
        #expect(isDone(precaution, herd))
        #expect(herd.primary == primary && herd.highestTerm == term)
        #expect(herd.longestGap < .milliseconds(200), "\(herd.longestGap)")
    }

    /// The moments cover each document that a change commits, and each configuration in between.
    @Test(arguments: Precaution.allCases, Loss.allCases)
    func aLossAtAnyMomentIsSurvived(_ precaution: Precaution, _ loss: Loss) throws {
        for moment in [2, 8, 40, 250, 500, 850] {
            let herd = whole(before: precaution)
            let primary = try #require(herd.primary)
            let lost: [MemberID] =
                switch loss {
                case .primary, .agentOfPrimary: [primary]
                case .standby: [primary == "c" ? "b" : "c"]
                case .everything: ["a", "b", "c"]
                }
            let before = herd.document?.security
            take(precaution, herd, at: primary)
            herd.run(for: .milliseconds(moment))
            lost.forEach(loss == .agentOfPrimary ? herd.killAgent : herd.crash)
            if loss != .everything {
                herd.run(for: .seconds(8))
                let written = herd.acknowledgedWrites
                herd.run(for: .seconds(1))
                #expect(herd.acknowledgedWrites > written, "at \(moment) ms: \(herd.traceTail)")
            }
            lost.forEach(loss == .agentOfPrimary ? herd.startAgent : herd.boot)
            settle(herd)
            // A request that only the lost leader knew of is lost whole.
            #expect(isDone(precaution, herd) || herd.document?.security == before, "at \(moment) ms")
        }
    }

    @Test(arguments: [Precaution.secret, .replicationPassword])
    func aMemberThatWasAwayCatchesUpWhenItIsNeededForTheMajority(_ precaution: Precaution) throws {
        let herd = whole(before: precaution)
        let primary = try #require(herd.primary)
        let away: MemberID = primary == "c" ? "b" : "c"
        herd.crash(away)
        take(precaution, herd, at: primary)
        herd.run(for: .seconds(2.5))
        let security = try #require(herd.document?.security)
        #expect(
            precaution == .secret ? security.behind == [away] : security.formerReplicationPasswords == ["r"])
        herd.crash(primary)
        herd.boot(away)
        #expect(herd.run(within: .seconds(30)) { $0.primary != nil } != nil, "\(herd.traceTail)")
        herd.boot(primary)
        settle(herd)
        #expect(isDone(precaution, herd))
    }

    /// The standby with the most WAL may not lead, and has not got the new password.
    @Test func aPullReachesASourceWithTheFormerPassword() throws {
        let herd = Herd(5, lease: .seconds(2)) { options in
            (options.tags["c"], options.writeInterval) = (["nofailover"], .milliseconds(50))
        }
        settle(herd)
        let primary = try #require(herd.primary)
        let source = herd.machine(primary).index
        for other in herd.world.machines where other.id != "c" {
            herd.world.network.cut(source, other.index, .replication)
        }
        herd.run(for: .milliseconds(500))
        herd.world.network.cut(source, herd.machine("c").index, .replication)
        herd.run(for: .milliseconds(10))
        let fullest = herd.machine("c").postgres.position.lsn
        take(.replicationPassword, herd, at: primary)
        herd.run(for: .milliseconds(100))
        herd.crash(primary)
        #expect(herd.run(within: .seconds(30)) { $0.primary != nil } != nil, "\(herd.traceTail)")
        #expect(herd.document?.credentials.replicationPassword != "r")
        #expect(try #require(herd.document?.lineages.last?.switchLSN) >= fullest)
        #expect(herd.violation == nil, "\(herd.traceTail)")
    }

    @Test func aSecondRotationWaitsForTheMemberThatMissedTheFirst() throws {
        let herd = whole(before: .secret, members: 4)
        let primary = try #require(herd.primary)
        herd.crash("d")
        take(.secret, herd, at: primary)
        herd.run(for: .seconds(5))
        let first = try #require(herd.document?.security?.secret)
        take(.secret, herd, at: primary)
        herd.run(for: .seconds(1))
        #expect(herd.document?.security?.secret == first)
        herd.ask(.removeMember("d"), of: primary)
        #expect(
            herd.run(within: .seconds(30)) { $0.document?.security?.secret?.former == nil } != nil,
            "\(herd.traceTail)")
        herd.boot("d")
        #expect(!herd.machine("d").sharesSecret(with: herd.machine(primary)))
    }

    @Test func aJoinerWithTheFormerSecretIsAdmittedOnlyWithTheNewFile() throws {
        let herd = whole(before: .secret)
        let primary = try #require(herd.primary)
        herd.crash(primary == "c" ? "b" : "c")
        take(.secret, herd, at: primary)
        herd.run(for: .seconds(5))
        herd.join("d")
        herd.run(for: .seconds(10))
        #expect(herd.document?.member("d") == nil)
        herd.world.handOutSecret()
        #expect(herd.run(within: .seconds(30)) { $0.follows("d") } != nil, "\(herd.traceTail)")
    }
}
