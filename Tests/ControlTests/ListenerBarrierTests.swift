import Platform
import Testing

@testable import matriarchd

@Suite struct ListenerBarrierTests {
    @Test func othersWaitForAllListenersAndLateOnesAreTold() throws {
        let barrier = ListenerBarrier(loop: try EventLoop(), after: 1)
        var answers: [String] = []
        func pass(_ name: String, _ group: UInt64?, epoch: UInt64 = 2) {
            barrier.pass(epoch, expecting: 2, with: group) { answers.append("\(name) \($0)") }
        }
        pass("before the start", 7, epoch: 1)
        pass("other", nil)
        pass("first", 7)
        pass("first again", 7)
        #expect(answers == ["before the start false"])
        pass("second", 8)
        pass("third", 9)
        #expect(
            answers.dropFirst() == [
                "other true", "first true", "first again true", "second true", "third false",
            ])
    }

    @Test func aListenerThatDoesNotComeIsNotWaitedForEver() throws {
        let loop = try EventLoop()
        let barrier = ListenerBarrier(loop: loop, after: 1)
        barrier.pass(2, expecting: 1, with: nil) { _ in loop.stop() }
        loop.run()
        var isInTime: Bool?
        barrier.pass(2, expecting: 1, with: 7) { isInTime = $0 }
        #expect(isInTime == false)
    }
}
