import Platform
import Supervision
import Synchronization
import TestSupport
import Testing

@testable import HTTP

/// Requests that wait for an LSN, without a Postgres: the test says when it is reached.
@Suite struct LogPlaceTests {
    private final class Log: Sendable {
        struct Asked: Sendable {
            let question: LSNRequest
            let answer: @Sendable (WALWaitResult) -> Void
        }
        let asked = Mutex<[Asked]>([])

        var source: LSNRequestHandler {
            { [self] question, answer in
                asked.withLock { $0.append(Asked(question: question, answer: answer)) }
            }
        }

        func next(_ number: Int = 1) throws -> [Asked] {
            try waitFor("\(number) questions") {
                let all = asked.withLock { $0 }
                return all.count >= number ? all : nil
            }
        }
    }

    private let log = Log()

    @Test(arguments: [
        (WALWaitResult.reached(LSN("0/5000148") ?? .zero), "HTTP/1.1 200", "0/5000148\n"),
        (
            .late(LSN("0/5000000") ?? .zero), "HTTP/1.1 504",
            "timed out: this node has only reached LSN 0/5000000\n"
        ),
        (.unknown("Postgres is gone"), "HTTP/1.1 503", "Postgres is gone\n"),
    ])
    func aRequestWaitsForItsAnswerAndOthersDoNot(
        _ answer: WALWaitResult, _ status: String, _ body: String
    ) throws {
        let served = try ServedReport(.healthy(.replica), log: log.source)
        let client = try served.connect()
        let path = "/lsn/wait?lsn=0/5000148&timeout=60s"
        try client.send("GET \(path) HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
        let asked = try log.next()[0]
        #expect(asked.question.target == LSN("0/5000148"))
        #expect(asked.question.deadline > BootClock.now())
        #expect(try served.curl("/replica").status == 200)
        asked.answer(answer)
        let heard = try client.receiveToEnd()
        #expect(heard.hasPrefix(status))
        #expect(heard.hasSuffix("\r\n\r\n" + body))
        // A second answer changes nothing.
        asked.answer(.unknown("again"))
        #expect(try served.curl("/replica").status == 200)
    }

    @Test(arguments: [
        ("lsn=", "lsn=: must be an LSN such as 0/5000148"),
        ("lsn=7", "lsn=7: must be an LSN such as 0/5000148"),
        ("lsn=0/1&timeout=2", "timeout=2: must be a time such as 2s or 500ms, at most 60s"),
        ("lsn=0/1&timeout=2h", "timeout=2h: must be a time such as 2s or 500ms, at most 60s"),
        ("lsn=0/1&timeout=61s", "timeout=61s: must be a time such as 2s or 500ms, at most 60s"),
        ("lsn=0/1&timeout=99999999999999999999s", "timeout=99999999999999999999s: must be a time"),
    ])
    func whatCannotBeMeantIsRefused(_ arguments: String, _ text: String) throws {
        let served = try ServedReport(.healthy(.replica), log: log.source)
        let answer = try served.curl("/lsn/wait?" + arguments)
        #expect(answer.status == 400)
        #expect(answer.body.hasPrefix(text))
        #expect(log.asked.withLock { $0.isEmpty })
    }

    /// Checks get through however many wait; those who went away leave nothing behind.
    @Test func theNumberOfThoseWhoWaitIsBoundedAndAStopEndsThem() throws {
        let limit = HTTPServer.waitingLimit
        do {
            let served = try ServedReport(.healthy(.replica), log: log.source)
            var clients = try (0..<limit).map { number in
                let client = try served.connect(from: "127.0.1.\(number / 16 + 1)")
                try client.send("GET /lsn/wait?lsn=0/\(number) HTTP/1.1\r\nHost: x\r\n\r\n")
                return client
            }
            let asked = try log.next(limit)
            let refused = try served.curl("/lsn")
            #expect(refused.status == 503)
            #expect(
                refused.body == "\(limit) LSN requests are already waiting, which is the limit: try "
                    + "again\n")
            #expect(try served.curl("/replica").status == 200)
            // Its place is free once it is answered, though nobody hears that.
            clients.removeFirst()
            try #require(asked.first { $0.question.target == .zero }).answer(.reached(.zero))
            let client = try served.connect()
            try client.send("GET /lsn HTTP/1.1\r\nHost: x\r\n\r\n")
            _ = try log.next(limit + 1)
        }
        // The server is gone; an answer that comes now finds nobody.
        for one in log.asked.withLock({ $0 }) { one.answer(.reached(.zero)) }
    }

    @Test func whereNobodyCanAskPostgresItSaysSo() throws {
        let served = try ServedReport(.healthy(.replica))
        #expect(try served.curl("/lsn").status == 503)
    }
}
