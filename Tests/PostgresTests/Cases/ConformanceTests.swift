import Consensus
import Platform
import TestSupport
import Testing

@testable import Simulator

/// Real Postgres against the simulator's model, on generated pairs of a standby and an upstream server
/// (docs/internals/simulator.md: The model against Postgres). `PAIRS` selects those that have all of its
/// words.
@Suite struct ConformanceTests {
    /// A refusal looks like a stream that has not begun yet, so each observation must last this long.
    private static let steadyTime = Duration.milliseconds(700)

    @Test(.requiresPostgres) func aSeededSampleBehavesAsTheModelPredicts() async {
        await #expect(processExitsWith: .success) {
            var random = SeededRandom(seed: 1)
            ConformanceTests.compare(Pairing.all.shuffled(using: &random).prefix(3))
        }
    }

    @Test(.requiresPostgres, .tags(.conformance), arguments: 0..<4)
    func everyPairBehavesAsTheModelPredicts(quarter: Int) async {
        await #expect(processExitsWith: .success) { [quarter = quarter as Int] in
            let words = ChildProcess.ownEnvironment["PAIRS"]?.split(separator: " ") ?? []
            let chosen = Pairing.all.filter {
                Set($0.description.split(separator: " ")).isSuperset(of: words)
            }
            ConformanceTests.compare(chosen.enumerated().filter { $0.offset % 4 == quarter }.map(\.element))
        }
    }

    private static func compare(_ pairs: some Sequence<Pairing>) {
        onRealPostgres {
            for pair in pairs {
                do { try compare(pair) } catch { Issue.record("\(pair): \(error)") }
            }
        }
    }

    private static func compare(_ pair: Pairing) throws {
        var predicted: [String] = []
        let model = ModelStage(hasSmallSegments: true)
        try pair.play(on: model) { look in
            model.world.run(until: model.world.now + .seconds(10))
            predicted.append(try look())
        }
        var step = 0
        try pair.play(on: RealStage(hasSmallSegments: true)) { look in
            var (seen, since) = ("", ContinuousClock.now)
            do {
                _ = try waitFor("it agrees", within: .seconds(20), every: .milliseconds(100)) {
                    // A server that is starting refuses the question.
                    do { seen = try look() } catch { seen = "\(error)" }
                    if seen != predicted[step] { since = .now }
                    let isLast = step == predicted.count - 1
                    return seen == predicted[step] && (isLast || .now - since >= steadyTime) ? true : nil
                }
            } catch {
                throw ScriptError(place: "step \(step)", problem: "MODEL \(predicted[step]) REAL \(seen)")
            }
            step += 1
        }
    }
}
