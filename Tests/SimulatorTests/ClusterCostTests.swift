import Consensus
import Testing

@testable import Simulator

/// What a cluster costs its leader grows with its members as a straight line.
@Suite("Cluster cost")
struct ClusterCostTests {
    @Test func theLeadersMessagesGrowAsAStraightLine() throws {
        let costs = try [3, 5, 8].map { members in
            let cost = try #require(ClusterCost.measure(members: members, over: 10, clock: { .zero }))
            return cost.messagesSent + cost.messagesReceived
        }
        let perVoter = costs[0] / 2
        let perLearner = [(costs[1] - costs[0]) / 2, (costs[2] - costs[1]) / 3]
        #expect(abs(perLearner[0] - perLearner[1]) < perLearner[0] / 10, "\(costs)")
        // A member without a vote, which may be far away, costs less than half.
        #expect(perLearner[0] < perVoter / 2, "\(costs)")
    }
}
