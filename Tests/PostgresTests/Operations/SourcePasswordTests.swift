import Consensus
import Platform
import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

/// Replication while a new password of the replication role spreads.
@Suite(.serialized) struct SourcePasswordTests {
    @Test(.requiresPostgres) func aStreamOutlivesARotationAndBeginsWithAFormerPassword() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                let receiver = { try b.sql("select pid from pg_stat_wal_receiver") }
                let before = try #require(try receiver())
                let upstream = rotated(b.upstream(a, timeline: 1))
                try b.perform(.follow(upstream))
                #expect(try receiver() == before)

                try b.perform(.freeze)
                // A busy machine may need several attempts, as the agent would make them.
                _ = try waitFor("the order succeeds") { try? b.perform(.follow(upstream)) }
                #expect(b.report.streaming)
                #expect(try Files.readText(b.context.gate.serviceFile).contains("password=\(newest)\n"))

                try b.perform(.freeze)
                var unknown = upstream
                unknown.formerPasswords = ["never valid"]
                #expect(b.attempt(.follow(unknown)).reason?.contains("28P01") == true)

                try a.sql("alter role repluser password '\(newest)'")
                try b.perform(.follow(upstream))
                try b.awaitStreaming()
            }
        }
    }

    @Test(.requiresPostgres) func aCloneTakesTheFormerPasswordThatItsSourceExpects() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = (try Instance("a"), try Instance("b"))
                a.slots = [b.member.slotName]
                try a.found()
                let plan = ClonePlan(
                    member: b.member.id, source: rotated(b.upstream(a, timeline: 1, valid: false)),
                    systemIdentifier: try #require(a.report.systemIdentifier),
                    configuration: b.configuration(asPrimary: false, timeline: 1))
                var room = DiskCleanupPlan(
                    path: a.postgres.dataDirectory, isDataValid: false, checkpoints: false, onlyWriter: nil)
                room.source = plan.source
                try b.perform(.clone(plan))
                #expect(b.attempt(.makeRoom(room)).fitsClone != nil)
                #expect(
                    try b.perform(.startStandby(plan.configuration)).systemIdentifier == plan.systemIdentifier
                )
            }
        }
    }
}

private let newest = "the nëwest # pass=word"

/// The upstream two rotations later, neither of which the source has replayed.
private func rotated(_ upstream: Upstream) -> Upstream {
    var upstream = upstream
    upstream.formerPasswords = ["the one between", upstream.password]
    upstream.password = newest
    return upstream
}
