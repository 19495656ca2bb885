import Platform
import Supervision
import Synchronization
import TestSupport
import Testing

@testable import Postgres

@Suite struct PlaceWatchTests {
    @Test(.requiresPostgres) func aPlaceIsToldWaitedForMissedAndUnknownWithoutPostgres() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let watch = try LSNWatch(instance: a.postgres)
                try watch.start()
                let answers = Mutex<[WALWaitResult]>([])
                func begin(_ target: LSN?, within time: Duration) {
                    answers.withLock { $0 = [] }
                    watch.ask(target, by: Deadline.after(time)) { said in
                        answers.withLock { $0.append(said) }
                    }
                }
                func answer() throws -> WALWaitResult {
                    try waitFor("an answer") { answers.withLock { $0.first } }
                }
                func ask(_ target: LSN?, within time: Duration) throws -> WALWaitResult {
                    begin(target, within: time)
                    return try answer()
                }
                let here = try #require(try a.sql("select pg_current_wal_insert_lsn()").flatMap { LSN($0) })
                guard case .reached(let place) = try ask(nil, within: .seconds(5)) else {
                    throw Wrong("no place")
                }
                #expect(place >= here)
                guard case .reached = try ask(here, within: .seconds(5)) else { throw Wrong("not reached") }

                let ahead = LSN(here.bytes + 3_000_000)
                guard case .late(let reached) = try ask(ahead, within: .milliseconds(50)) else {
                    throw Wrong("a place that is not reached is not late")
                }
                #expect(reached < ahead)
                begin(ahead, within: .seconds(20))
                _ = try a.sql("select pg_logical_emit_message(false, 'm', repeat('x', 4000000))")
                guard case .reached(let end) = try answer(), end >= ahead else { throw Wrong("not reached") }

                // One session for all of them.
                let sessions = """
                    select count(*) from pg_stat_activity
                    where query like '%pg_last_wal_replay_lsn%' and pid <> pg_backend_pid()
                    """
                _ = try waitFor("one session") { try a.sql(sessions) == "1" ? true : nil }
                try askOnceWhomACancelMeans(a)
                try askWhomCancelsMean(a)
                try a.kill()
                guard case .unknown = try ask(nil, within: .seconds(1)) else {
                    throw Wrong("a stopped Postgres has a place")
                }
                watch.stop()
                #expect(try ask(nil, within: .seconds(5)) == .unknown("the agent is being stopped"))
            }
        }
    }

    private struct Wrong: Error, CustomStringConvertible {
        let description: String
        init(_ text: String) { description = text }
    }
}

/// Sessions that were asked whom a cancel means.
private let sessionsAsked = """
    from pg_stat_activity
    where query like 'select host(client_addr)%' and pid <> pg_backend_pid()
    """

/// Nobody keeps a session for the next question for ever.
private func askOnceWhomACancelMeans(_ a: Instance) throws {
    let loop = try EventLoop()
    let finder = try ClientFinder(instance: a.postgres, loop: loop, rest: .milliseconds(10))
    let end = Deadline.after(.seconds(60))
    var isAnswered = false
    var left: String?
    func look() {
        if isAnswered {
            left = try? a.sql("select count(*) \(sessionsAsked)")
        } else {
            finder.find(0) { _ in isAnswered = true }
        }
        if left == "0" || end.isPast { return loop.stop() }
        loop.at(Deadline.after(.milliseconds(100)), look)
    }
    look()
    withExtendedLifetime(finder) { loop.run() }
    #expect(left == "0")
}

/// One session answers there, too, and another one when that has ended.
private func askWhomCancelsMean(_ a: Instance) throws {
    let line = ClientFinder.LookupSession(a.postgres)
    let client = try a.openRemote("postgres", Instance.credentials.operatorPassword)
    for _ in 0..<2 {
        for _ in 0..<3 { #expect(try line.client(of: client.backend)?.host == "127.0.0.1") }
        #expect(try a.sql("select count(*) \(sessionsAsked)") == "1")
        _ = try a.sql("select pg_terminate_backend(pid) \(sessionsAsked)")
        _ = try waitFor("it has ended") {
            try a.sql("select count(*) \(sessionsAsked)") == "0" ? true : nil
        }
    }
    #expect(try line.client(of: 0) == nil)
}
