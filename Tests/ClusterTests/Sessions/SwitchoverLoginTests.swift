import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Logins in a switchover", .tags(.sessions), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct SwitchoverLoginTests {
        @Test("Without kept sessions a login succeeds, or ends with Postgres' error")
        func noLoginIsBrokenOff() throws {
            let cluster = try Arena.makeCluster(lease: Arena.longLease)
            defer { _ = try? cluster.destroy() }
            let (first, _) = try cluster.startUntilReady()
            let isOver = SharedValue(false)
            let clients = try cluster.nodes.prefix(2).map { node in
                try Beside {
                    var failures: [String] = []
                    while !isOver.value {
                        do { _ = try Session(node.entrance, within: Arena.timeout) } catch {
                            if !"\(error)".contains("administrator command") {
                                failures.append("\(node.name): \(error)")
                            }
                        }
                    }
                    return failures
                }
            }
            let switched = Result {
                for _ in 1...15 {
                    try first.order("switchover")
                    try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                }
            }
            isOver.value = true
            let failures = try clients.flatMap { try $0.value() }
            #expect(failures == [])
            try switched.get()
            try cluster.destroy()
        }
    }
}
