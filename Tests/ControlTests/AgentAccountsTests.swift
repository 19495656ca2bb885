import Control
import FoundationEssentials
import Postgres
import Testing

@testable import matriarch

/// The command line's side of a request on roles or databases, against scripted answers.
@Suite struct AgentAccountsTests {
    private final class Agent {
        var answers: [AccountRequestReply?]
        var steps: [AccountRequestMessage] = []

        init(_ answers: [AccountRequestReply?]) { self.answers = answers }

        func attach(holdTime: Duration = .seconds(600), silence: Duration = .seconds(600))
            throws(PostgresError)
            -> AccountOutcome?
        {
            let send = { [self] (step: AccountRequestMessage) -> AccountRequestReply? in
                steps.append(step)
                return answers.isEmpty ? AccountRequestReply(.forgotten) : answers.removeFirst()
            }
            return try AccountRequestClient(send: send, holdTime: holdTime, silence: silence)
                .perform(AccountRequest(.attach, "shop"))
        }
    }

    private func part(_ state: AccountRequestReply.State, _ json: String) -> AccountRequestReply {
        AccountRequestReply(state, Data(json.utf8).base64EncodedString())
    }

    @Test func aNewTicketIsTakenOnlyAfterTheMemberHasDeclinedTheLast() throws {
        let agent = Agent([
            .init(.notNow), .init(.ticket, "a"), .init(.notNow), .init(.ticket, "b"), .init(.silent), nil,
            .init(.running), part(.part, #"{"entries":[],"#), .init(.silent),
            part(.lastPart, #""password":"p"}"#),
        ])
        #expect(try agent.attach()?.password == "p")
        #expect(agent.steps.map(\.ticket) == [nil, nil, "a", nil, "b", "b", "b", "b", "b", "b"])
        #expect(agent.steps.suffix(3).map(\.offset) == [0, 14, 14])
    }

    @Test(arguments: [
        AccountRequestReply(.forgotten), AccountRequestReply(.silent), AccountRequestReply(.olderAgent), nil,
    ])
    func aRequestThatMayHaveBegunIsNeverTriedInAnotherWay(answer: AccountRequestReply?) {
        let agent = Agent([.init(.ticket, "a"), answer])
        let error = #expect(throws: PostgresError.self) { try agent.attach(silence: .zero) }
        #expect(error?.kind == .lost && error?.exitCode == .tryAgain && agent.steps.count == 2)
    }

    @Test(arguments: [AccountRequestReply(.olderAgent), nil])
    func withoutAnAgentThatKnowsItTheRequestIsLeftToTheCaller(answer: AccountRequestReply?) throws {
        #expect(try Agent([answer]).attach() == nil)
    }

    @Test func withoutAPrimaryItMayBeTriedAgain() {
        let error = #expect(throws: PostgresError.self) {
            try Agent([.init(.notNow, "no primary")]).attach(holdTime: .zero)
        }
        #expect(error?.exitCode == .tryAgain && error?.advice == "no primary; nothing was changed")
    }
}
