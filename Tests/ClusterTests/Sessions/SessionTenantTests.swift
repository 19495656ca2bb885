import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "The tenant of a kept session", .tags(.sessions), .requiresRoot, .requiresPostgres, .requiresCluster,
        .requiresTools("python3"))
    struct SessionTenantTests {
        @Test("However a session has got its tenant, it moves with it or ends")
        func tenants() throws {
            try SessionStage.run(settings: ["drain_timeout": "30s"]) { stage in
                try stage.play(
                    "tenants.py", [{ try stage.replaceProxy(of: stage.cluster.nodes[0]) }, stage.switchOver])
            }
        }
    }
}
