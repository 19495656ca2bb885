import Platform
import TestSupport
import Testing

@testable import Postgres

@Suite struct StatisticsTests {
    @Test(.requiresPostgres) func oneSlowQuestionCostsOnlyItsOwnAnswer() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let sampler = StatisticsSampler(
                    instance: a.postgres,
                    questions: { _ in ["select 1", "select pg_sleep(600)", "select 2"].map { .init($0) } },
                    poller: try PostgresPoller(instance: a.postgres) { _ in }, publish: { _ in })
                var memory = StatisticsSampler.SamplerState()
                let answers = try sampler.ask(&memory)
                #expect(answers.map(\.rows) == [[["1"]], [], [["2"]]])
            }
        }
    }

    @Test(.requiresPostgres) func aCostlyQuestionRestsAndTheOthersAreAskedAgain() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let questions: [StatisticsSampler.SampledQuery] = [
                    .init("select clock_timestamp() from pg_sleep(0.5)", isCostly: true),
                    .init("select clock_timestamp()"),
                    .init("select clock_timestamp() from pg_sleep(0.1), generate_series(1, 500)"),
                ]
                let sampler = StatisticsSampler(
                    instance: a.postgres, questions: { _ in questions },
                    poller: try PostgresPoller(instance: a.postgres) { _ in }, publish: { _ in })
                var memory = StatisticsSampler.SamplerState()
                let (first, second) = (try sampler.ask(&memory), try sampler.ask(&memory))
                #expect(first[0].rows.count == 1 && first[0].rows == second[0].rows)
                #expect(first[1].rows != second[1].rows)
                #expect(first[2].rows.count == 500 && first[2].rows == second[2].rows)
                sampler.noteReader()
                let third = try sampler.ask(&memory)
                #expect(third[0].rows == first[0].rows && third[2].rows != first[2].rows)
            }
        }
    }
}
