import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Cables that work one way", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct OneWayTests {
        // row 18
        @Test(
            "Each direction between each two of three is cut in turn: same primary, same term, writes go on",
            .tags(.slow))
        func everyDirection() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let before = try primary.view()
                let clients = try Undisturbed(trial)
                for sender in cluster.nodes {
                    for hearer in cluster.others(than: sender) {
                        let fault = Moment.current
                        try hearer.cut(from: sender)
                        try cluster.until("more than a lease has passed") {
                            Moment.current - fault > Arena.lease * 1.5
                        }
                        let (view, direction) = (try primary.view(), "\(sender.name) to \(hearer.name)")
                        #expect(view.primary == primary.name && view.writable, "\(direction)")
                        #expect(view.term == before.term, "\(direction)")
                        try clients.expect("\(direction)")
                        try hearer.heal()
                        try cluster.until(cluster.isWhole, within: Arena.timeout)
                    }
                }
                #expect(try primary.view().term == before.term, "a term was brought back")
                #expect(try primary.view().timeline == before.timeline)
                try clients.expect()
                try trial.expectNothingLost()
            }
        }
    }
}
