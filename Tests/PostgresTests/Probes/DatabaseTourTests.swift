import Platform
import Testing

@testable import Postgres

@Suite struct DatabaseTourTests {
    @Test func aTourResumesWhereTheLastEnded() {
        var (tour, visited) = (DatabaseRotation(), "")
        let names = ["a", "b", "c", "d", "e"]
        #expect(tour.run(names, until: .distantPast) { _ in true } == names)
        for _ in 1...3 {
            tour.run(names, until: .never) {
                visited += $0
                return visited.count % 2 == 1
            }
        }
        #expect(visited == "abcdea")
        #expect(tour.inTurn(names) == names)
    }
}
