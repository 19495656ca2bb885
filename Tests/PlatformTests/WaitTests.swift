import Platform
import Testing

@Suite struct WaitTests {
    /// Each attempt takes longer than the timeout, so only its progress lets the wait go on.
    private func attempts(seeing positions: [Int?]) -> Int {
        var count = 0
        let outcome = ProgressTimeout.run(.milliseconds(500), every: .zero) { wait -> Bool? in
            Deadline.pause(wait.deadline.remaining)
            wait.progress(to: positions[min(count, positions.count - 1)])
            count += 1
            return nil
        }
        #expect(outcome == nil)
        return count
    }

    @Test func aWaitEndsOnlyWithoutProgress() {
        #expect(attempts(seeing: [1, 2, 3]) == 4)
        #expect(attempts(seeing: [1, nil, 2]) == 2)
    }

    @Test func aDeadlineMayNeverCome() {
        #expect(!Deadline.never.isPast && Deadline.never.pollTimeout == -1)
        #expect(Deadline.never + .seconds(1) == .never)
        #expect(Deadline.distantPast.isPast && Deadline.distantPast.pollTimeout == 0)
    }

    @Test func aCallGetsTheLoopsReplyOrEndsWithoutOne() throws {
        let loop = try EventLoop()
        let thread = try Thread.start(name: "loop") { loop.run() }
        let answer: Int? = try loop.call(within: .seconds(600)) { reply in
            loop.after(.milliseconds(5)) { reply(7) }
        }
        loop.stop()
        thread.join()
        let late: Int? = try loop.call(within: .milliseconds(5)) { $0(8) }
        #expect(answer == 7 && late == nil)
    }

    @Test func sizesHaveTheLargestUnit() {
        let sizes = [0, 1023, 12 << 20, 3 << 29, 2048 << 40, -1536].map(\.byteSize)
        #expect(sizes == ["0 B", "1023 B", "12 MB", "1.5 GB", "2048 TB", "-1.5 kB"])
    }
}
