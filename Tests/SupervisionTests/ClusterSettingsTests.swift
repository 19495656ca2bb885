import Consensus
import Testing

@testable import Supervision

/// What an operator sets for the whole cluster, and who must be there for it (protocol: Settings).
@Suite struct ClusterSettingsTests {
    private static var standby: MemberReport {
        var report = MemberReport(
            dataState: .valid, state: .started, role: .replica, streaming: true, frozenTerm: 0,
            agentVersion: "1")
        report.position = WALPosition(timeline: 1, lsn: LSN(700))
        return report
    }

    /// Of a, b and c: a leads, with a lease of 1 s, and its Postgres has not said anything yet.
    private func cluster(
        answering: [MemberID] = ["b", "c"], _ standby: MemberReport = standby,
        _ change: (inout ClusterDocument) -> Void = { _ in }
    ) -> Stage {
        var document = Founders.document((["a", "b", "c"] as [MemberID]).map(Founders.member))
        document.systemIdentifier = 7
        document.maximumTimeline = 1
        document.append(TimelineRecord(epoch: 4, timeline: 1, parent: nil, member: "a", status: .open))
        document.primary = PrimaryRecord(member: "a", epoch: 4, timeline: 1)
        change(&document)
        let stage = Stage()
        for member in answering { stage.answering[member] = standby }
        stage.begin(as: "a", with: document, armed: 4)
        #expect(stage.node?.isLeader == true)
        return stage
    }

    private func open(_ stage: Stage) {
        stage.postgres = PostgresReport(state: .primary, takenAt: stage.now)
        stage.postgres.position = WALPosition(timeline: 1, lsn: LSN(700))
        stage.postgres.systemIdentifier = 7
        stage.postgres.standbys = ["matriarch:b:1", "matriarch:c:1"].map {
            StandbyProgress(
                name: $0, state: "streaming", flushed: LSN(700), replayed: LSN(700), lagSeconds: nil)
        }
        stage.feed(.postgresReported(stage.postgres))
        stage.pass(.seconds(1), hearing: false)
    }

    /// What the leader would say; nothing comes of it.
    private func verdict(_ stage: Stage, _ change: SettingsChange) -> CommandAnswer.Verdict? {
        guard var node = stage.node else { return nil }
        for effect in node.step(.requested(1, .configure(change)), at: stage.now) {
            if case .answer(_, let answer) = effect { return answer.verdict }
        }
        return nil
    }

    @Test func aLongerLeaseWaitsForWhoHasNotHeardOfIt() {
        let stage = cluster()
        open(stage)
        var change = SettingsChange()
        change.leaseMilliseconds = 2000
        stage.answering["c"] = nil
        stage.feed(.requested(1, .configure(change)))
        stage.pass(.milliseconds(500), hearing: false)
        #expect(stage.node?.document?.wantedLeaseMilliseconds == 2000)
        #expect(stage.node?.document?.lease == .seconds(1))
        stage.pass(.seconds(3), hearing: false)
        #expect(stage.node?.document?.lease == .seconds(1))
        #expect(verdict(stage, change) == .tryAgain, "nobody hears c")
        stage.answering["c"] = Self.standby
        stage.pass(.seconds(1), hearing: false)
        #expect(stage.node?.document?.lease == .seconds(2))
        #expect(stage.node?.document?.wantedLeaseMilliseconds == nil)
        #expect(stage.complaints == [])
    }

    @Test func whatKeepsPostgresFromOpeningIsTakenBack() {
        let stage = cluster(answering: ["b"]) {
            $0.postgresSettings = [PostgresSetting("shared_buffers", "9TB")]
        }
        var change = SettingsChange()
        change.reset = ["shared_buffers"]
        #expect(verdict(stage, change) == .accepted)
        change.leaseMilliseconds = 2000
        #expect(verdict(stage, change) == .tryAgain, "a is not open")
    }

    @Test func aValueThatIsSetAgainCountsAsChosen() {
        let stage = cluster { $0.schema = 0 }
        open(stage)
        var change = SettingsChange()
        change.suspendsPrimary = false
        stage.feed(.requested(1, .configure(change)))
        stage.pass(.seconds(1), hearing: false)
        #expect(stage.node?.document?.unstoredSettings == [.proxyTLS])
    }

    @Test func onlyAnotherVersionBarsAChangeAndNotAnAbsentMember() {
        var change = SettingsChange()
        change.set = [PostgresSetting("work_mem", "8MB")]
        #expect(verdict(cluster(answering: ["b"]), change) == .accepted)
        var shared = change
        shared.suspendsPrimary = true
        let stage = cluster(answering: ["b"])
        open(stage)
        #expect(verdict(stage, shared) == .accepted)
        var older = Self.standby
        older.agentVersion = "0"
        #expect(verdict(cluster(older), change) == .refused)
    }

    @Test(arguments: [nil, "an old release"] as [String?])
    func membersThatCouldNotLeadThereMakeNoQuorum(_ refusal: String?) throws {
        var standby = Self.standby
        standby.unfitForQuorum = refusal
        let stage = cluster(standby) { $0.durability.mode = .automatic }
        open(stage)
        let node = try #require(stage.node)
        let copies: [MemberID]? = refusal == nil ? ["a", "b", "c"] : nil
        #expect(node.desiredDurability?.members == copies)
    }

    @Test(arguments: [SyncQuorum.Mode.off, .automatic, .quorum, .quorumStrict])
    func anOldReleaseIsNotPromotedWhereCommitsMustWait(_ mode: SyncQuorum.Mode) throws {
        let stage = cluster {
            $0.durability.mode = mode
            $0.durability.current = SyncQuorum.SyncSet(["a", "b", "c"])
        }
        #expect(stage.node?.unpromotable == nil)
        var settings = try #require(stage.node?.settings)
        settings.unfitForQuorum = "an old release"
        stage.node?.reload(settings)
        let why: String? = mode == .quorum || mode == .quorumStrict ? "an old release" : nil
        #expect(stage.node?.unpromotable == why)
    }

    @Test(arguments: [0, 1]) func aMemberWhoseWatchdogNeedsALongerLeaseIsNotPromoted(_ lack: Int) throws {
        let stage = cluster { _ in }
        var settings = try #require(stage.node?.settings)
        settings.leastLease = try #require(stage.node?.document).lease + .seconds(lack)
        stage.node?.reload(settings)
        #expect((stage.node?.unpromotable ?? "").contains("watchdog_device") == (lack > 0))
    }
}
