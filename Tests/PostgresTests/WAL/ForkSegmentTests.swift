import Consensus
import Platform
import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

/// A standby that has missed two promotions within one segment.
@Suite(.serialized) struct ForkSegmentTests {
    /// The primary is on timeline 3, and `behind` is frozen on timeline 1.
    private static func promoteTwice() throws -> (primary: Instance, behind: Instance) {
        let (a, b, behind) = (try Instance("a"), try Instance("b"), try Instance("behind"))
        try a.found()
        try b.join(a)
        try behind.join(a)
        try a.write(1)
        try behind.catchUp(with: a)
        try behind.perform(.freeze)
        try a.sql("insert into mark values (2)")
        try b.catchUp(with: a)
        try a.kill()
        try b.perform(.freeze)
        _ = try b.awaitSettled()
        try b.arm()
        let first = try b.promote(PromotionPlan(timeline: 2, skip: []))
        try b.sql("insert into mark values (3)")
        try b.kill()
        try b.perform(.startStandby(b.configuration(asPrimary: false, timeline: 2)))
        _ = try b.awaitSettled()
        try b.arm()
        let second = try b.promote(PromotionPlan(timeline: 3, skip: []))
        try #require(first.switchLSN.bytes >> 24 == second.switchLSN.bytes >> 24)
        b.slots = [behind.member.slotName]
        try b.perform(.configure(b.configuration(asPrimary: true)))
        return (b, behind)
    }

    private static func expectToFollow(_ source: Instance, _ behind: Instance) throws {
        try #require(try !source.context.wal.hasSegment(of: 2))
        try source.perform(.tendSlots(SlotMaintenancePlan([])))
        try behind.perform(.follow(behind.upstream(source, timeline: 3)))
        _ = try waitFor("all rows arrive") {
            try behind.sql("select sum(value) from mark") == "6" && behind.report.position?.timeline == 3
                ? true : nil
        }
    }

    @Test(.requiresPostgres) func followsThePrimaryThatWasPromotedTwice() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (primary, behind) = try ForkSegmentTests.promoteTwice()
                try ForkSegmentTests.expectToFollow(primary, behind)
                let marks = try ArchiveStatusFiles(primary.context.wal).ready()
                #expect(!marks.contains { WALNames.timeline(ofSegment: $0) == 2 })
            }
        }
    }

    @Test(.requiresPostgres) func followsThatServerAlsoWhenItIsAStandby() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (source, behind) = try ForkSegmentTests.promoteTwice()
                try source.sql("checkpoint")
                try source.kill()
                try source.perform(.startStandby(source.configuration(asPrimary: false, timeline: 3)))
                _ = try source.awaitSettled()
                try ForkSegmentTests.expectToFollow(source, behind)
            }
        }
    }
}
