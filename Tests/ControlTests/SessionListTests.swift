import Control
import Testing

@testable import matriarch

struct SessionListTests {
    private func backend(_ pid: Int32, _ seenAs: String?, user: String = "app") -> SessionListPage.Backend {
        .init(
            pid: pid, user: user, database: "shop", application: "", state: "idle", usesTLS: pid == 1,
            seenAs: seenAs)
    }

    @Test func eachSessionIsShownWithItsWayAndNoneIsGuessed() {
        var before = SessionListPage(node: "pg1")
        before.backends = [
            backend(1, "127.128.0.1:1"), backend(2, "10.0.0.2:2"), backend(3, "10.9.9.9:3", user: "a\nb"),
            backend(4, nil), backend(5, "10.0.0.3:5"), backend(6, "127.128.0.1:6"), backend(7, "10.0.0.2:7"),
        ]
        var after = before
        (after.isSecondLook, after.backends[6]) = (true, backend(8, "10.0.0.2:8"))
        var proxies = SessionListPage(node: "pg2")
        proxies.clients = [
            .init(seenAs: "127.128.0.1:1", address: "[fd00::7]:70", node: "pg3"),
            .init(seenAs: "10.0.0.2:2", address: nil, node: "pg2"),
        ]
        var silent = SessionListPage(node: "pg3", failure: "no answer")
        silent.host = "10.0.0.3"
        let list = SessionList([before, proxies, silent, after])
        #expect(
            list.table == [
                "PID  USER  DATABASE  APPLICATION  STATE  TLS  CLIENT    THROUGH",
                "1    app   shop      -            idle   yes  fd00::7   pg3",
                "2    app   shop      -            idle   no   local     pg2",
                "3    a\\nb  shop      -            idle   no   10.9.9.9  (direct)",
                "4    app   shop      -            idle   no   local     (socket)",
                "5    app   shop      -            idle   no   -         (unknown)",
                "6    app   shop      -            idle   no   -         (unknown)",
            ])
        #expect(list.primary == "pg1" && list.unanswered == ["pg3": "no answer"])
    }
}
