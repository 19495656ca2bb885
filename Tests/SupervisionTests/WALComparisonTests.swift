import Supervision
import Testing

/// Where two servers' WAL is compared, and what follows from the answers.
@Suite struct WALComparisonTests {
    private func at(_ timeline: Timeline, _ lsn: UInt64) -> WALPosition {
        WALPosition(timeline: timeline, lsn: LSN(lsn))
    }

    private func history(_ forks: [(child: Timeline, lsn: UInt64)], end: UInt64) -> WALHistory {
        let timelines = [1] + forks.map(\.child)
        return WALHistory(
            end: at(timelines[timelines.count - 1], end),
            forks: zip(timelines, forks).map { TimelineFork(parent: $0, child: $1.child, lsn: LSN($1.lsn)) })
    }

    @Test func anAncestorIsComparedAtItsOwnEnd() {
        var asked: [WALPosition] = []
        let found = WALComparison(own: history([], end: 80), theirs: history([(2, 100)], end: 300)) {
            asked.append($0)
            return true
        }
        #expect(asked == [at(1, 80)] && found.hasAllOfOwn && !found.hasAllOfTheirs)
    }

    @Test func aTimelineThatBeganElsewhereIsNotCommon() {
        let found = WALComparison(own: history([(2, 90)], end: 200), theirs: history([(2, 100)], end: 300)) {
            _ in true
        }
        #expect(found.shared == at(1, 90) && found.isConfirmed && !found.hasAllOfOwn)
    }

    @Test func twinsShareTheWALBeforeTheirTimeline() {
        let theirs = history([(2, 100), (3, 250)], end: 300)
        let found = WALComparison(own: history([(2, 100)], end: 200), theirs: theirs) { $0.timeline == 1 }
        #expect(found.shared == at(1, 100) && found.isDifferent && !found.isConfirmed && !found.hasAllOfOwn)
    }

    @Test func aServerThatIsBehindProvesNothingAboutTheRest() {
        let found = WALComparison(own: history([], end: 200), theirs: history([], end: 150)) { _ in true }
        #expect(found.isOtherBehind && found.hasAllOfTheirs && !found.hasAllOfOwn)
    }

    @Test func removedWALProvesNothing() {
        let found = WALComparison(own: history([(2, 100)], end: 200), theirs: history([(2, 100)], end: 300)) {
            $0.timeline == 1 ? true : nil
        }
        #expect(found.shared == nil && !found.isDifferent && !found.isConfirmed)
    }

    @Test func historiesWithoutACommonTimelineDiffer() {
        let found = WALComparison(own: WALHistory(end: at(5, 200), forks: []), theirs: history([], end: 300))
        { _ in true }
        #expect(found.shared == nil && found.isDifferent)
    }
}
