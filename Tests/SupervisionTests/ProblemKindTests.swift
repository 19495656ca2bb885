import TestSupport
import Testing

@testable import Supervision

@Suite struct ProblemKindTests {
    @Test func theManualDescribesEachAlarmWithTheEventThatEndsIt() throws {
        let rows = try SourceTree.read(SourceTree.root + "/docs/operate/alarms.md").split(separator: "\n")
        for kind in ProblemKind.allCases where kind.definition.raisesAlarm {
            let row = rows.first {
                $0.hasPrefix("|") && $0.split(separator: "|")[0].contains("`\(kind.rawValue)`")
            }
            let end = "`\(kind.definition.endEvent.rawValue)`"
            #expect(
                row?.split(separator: "|").last?.contains(end) == true, "\(kind.rawValue) ends with \(end)")
        }
    }

    /// Problems are folded in the order of the kinds, so a cause that comes later would not be found. The
    /// exception is the three kinds that say that a member is out of service. Any of them explains the
    /// others.
    @Test func aKindCausesOnlyKindsThatAreDeclaredAfterIt() throws {
        let all = ProblemKind.allCases
        for (index, kind) in all.enumerated() {
            let outOfService: [ProblemKind] = [.notReady, .cutOff, .memberDown]
            let earlier = kind.definition.causes.filter(all[..<index].contains).filter {
                !(outOfService.contains(kind) && outOfService.contains($0))
            }
            #expect(earlier == [], "\(kind.rawValue)")
        }
    }
}
