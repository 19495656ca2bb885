internal import CLab
internal import Glibc
internal import Platform
internal import Synchronization

/// A long cable: whatever comes in at one of two interfaces leaves the other one so much later, both ways.
///
/// The kernels that tests run on often have no netem.
final class DelayLine: Sendable {
    private struct Frame {
        let due: Instant
        let bytes: [UInt8]
        let exit: Int32
    }

    /// A frame that the card would have split, and its header.
    private static let longestFrame = 70_000
    /// What does not fit any more is lost, as in a router.
    private static let mostFrames = 20_000

    private let ends: (Int32, Int32)
    private let stop = Stop()
    /// In nanoseconds; what is under way already keeps its own.
    private let delay: Delay
    private let thread: Thread

    private final class Stop: Sendable { let isDue = Atomic(false) }
    private final class Delay: Sendable {
        let now: Atomic<Int64>
        init(_ delay: Duration) { now = Atomic(delay.nanoseconds) }
    }

    /// - Parameter namespace: where both interfaces are.
    init(in namespace: String, between one: String, and other: String, delay: Duration) throws {
        let path = "/run/netns/\(namespace)"
        let ends = (clab_packet_socket(path, one), clab_packet_socket(path, other))
        guard ends.0 >= 0, ends.1 >= 0 else {
            throw LabError("packets of \(one) and \(other): \(errorText())")
        }
        self.ends = ends
        let delay = Delay(delay)
        self.delay = delay
        thread = try Thread.start(name: "delay-line") { [stop] in DelayLine.run(ends, delay, until: stop) }
    }

    func change(to delay: Duration) { self.delay.now.store(delay.nanoseconds, ordering: .relaxed) }

    deinit {
        stop.isDue.store(true, ordering: .relaxed)
        thread.join()
        for end in [ends.0, ends.1] { close(end) }
    }

    private static func run(_ ends: (Int32, Int32), _ delay: Delay, until stop: Stop) {
        var waiting: [Frame] = []
        var first = 0
        var buffer = [UInt8](repeating: 0, count: longestFrame)
        while !stop.isDue.load(ordering: .relaxed) {
            var polled = [ends.0, ends.1].map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
            let next = first < waiting.count ? waiting[first].due.remaining.nanoseconds : 100_000_000
            _ = poll(&polled, 2, Int32(clamping: max(0, next + 999_999) / 1_000_000))
            for (entry, exit) in [ends, (ends.1, ends.0)] {
                while waiting.count - first < mostFrames {
                    let length = read(entry, &buffer, buffer.count)
                    if length <= 0 { break }
                    let due = Deadline.after(.nanoseconds(delay.now.load(ordering: .relaxed)))
                    waiting.append(Frame(due: due, bytes: Array(buffer[..<length]), exit: exit))
                }
            }
            while first < waiting.count, waiting[first].due.isPast {
                _ = write(waiting[first].exit, waiting[first].bytes, waiting[first].bytes.count)
                first += 1
            }
            if first > 1000 {
                waiting.removeFirst(first)
                first = 0
            }
        }
    }
}
