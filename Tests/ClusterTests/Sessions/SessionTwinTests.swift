import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Random sessions", .tags(.sessions), .requiresRoot, .requiresPostgres, .requiresCluster,
        .requiresTools("python3"))
    struct SessionTwinTests {
        @Test(
            "Through switchovers a session answers as its twin on a plain Postgres does, or ends for a reason"
        )
        func twins() throws {
            let twin = try Arena.makeCluster(nodes: 1, placement: .loopback)
            try twin.start()
            let plain = try twin.primary().database
            try SessionStage.run { stage in
                let directory = try TemporaryDirectory("twins")
                let (seed, end) = (Int.random(in: 0..<1_000_000), directory.file("end"))
                let places = ([plain] + stage.cluster.entrances).map {
                    "host=\($0.address) port=\($0.port) user=\($0.user) password=\($0.password)"
                }
                let run = try Beside {
                    try Tool.attempt(
                        ["/usr/bin/python3", SourceTree.root + "/Tests/Drivers/twins.py", "\(seed)", end]
                            + places,
                        within: .seconds(900))
                }
                let switched = Result { for _ in 1...12 { try stage.switchOver() } }
                try directory.write("", to: "end")
                let outcome = try run.value()
                try switched.get()
                #expect(outcome.status == 0, "seed \(seed): \(outcome.output)\(outcome.error)")
                #expect(outcome.output.contains(#/moved [1-9]\d+ ended [1-9]/#), "\(outcome.output)")
            }
            try twin.destroy()
        }
    }
}
