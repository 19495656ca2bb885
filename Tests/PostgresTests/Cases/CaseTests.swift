import TestSupport
import Testing

/// What the simulator believes of Postgres, held against Postgres: one text for both
/// (docs/internals/simulator.md).
@Suite(.serialized) struct CaseTests {
    private static let scripts = Script.all(in: "../Scripts")

    @Test(arguments: scripts) func theModelAnswersAsWritten(_ script: Script) throws {
        let play = Play(ModelStage())
        try script.run(play.perform)
    }

    @Test(.requiresPostgres, .tags(.slowOnPostgres)) func realPostgresAnswersAsWritten() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                for script in Script.all(in: "../Scripts") {
                    let play = Play(RealStage())
                    try script.run(play.perform)
                }
            }
        }
    }
}
