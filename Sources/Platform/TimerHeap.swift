/// The event loop's timers, in a binary heap that is ordered by firing time. Cancellation is lazy: a
/// cancelled entry stays in the heap until it reaches the top, or until cancelled entries outnumber the
/// active timers.
struct TimerHeap {
    struct Entry {
        let time: Instant
        let number: UInt64
    }

    private var heap: [Entry] = []
    private var handlers: [UInt64: () -> Void] = [:]
    private var nextNumber: UInt64 = 1

    /// Orders entries by firing time. Timers with the same time fire in the order in which they were set.
    private static func before(_ left: Entry, _ right: Entry) -> Bool {
        (left.time, left.number) < (right.time, right.number)
    }

    mutating func insert(_ time: Instant, _ handler: @escaping () -> Void) -> UInt64 {
        let number = nextNumber
        nextNumber += 1
        handlers[number] = handler
        heap.append(Entry(time: time, number: number))
        siftUp(heap.count - 1)
        return number
    }

    mutating func remove(_ number: UInt64) {
        handlers[number] = nil
        if heap.count > 2 * handlers.count + 64 { compact() }
    }

    /// The firing time of the earliest timer that has not been cancelled, or nil if there is no such timer.
    var earliest: Instant? {
        mutating get {
            while let first = heap.first, handlers[first.number] == nil { removeFirst() }
            return heap.first?.time
        }
    }

    /// Removes all timers that are due at `now` from the heap, and returns their numbers in firing order.
    /// Each of these timers can still be cancelled until `takeHandler` is called for it.
    mutating func takeDue(at now: Instant) -> [UInt64] {
        var due: [UInt64] = []
        while let first = heap.first, first.time <= now {
            removeFirst()
            if handlers[first.number] != nil { due.append(first.number) }
        }
        return due
    }

    /// Removes and returns the handler of a timer that `takeDue` returned. Returns nil if the timer was
    /// cancelled in the meantime.
    mutating func takeHandler(_ number: UInt64) -> (() -> Void)? {
        handlers.removeValue(forKey: number)
    }

    private mutating func removeFirst() {
        heap.swapAt(0, heap.count - 1)
        heap.removeLast()
        siftDown(0)
    }

    private mutating func compact() {
        heap.removeAll { handlers[$0.number] == nil }
        heap.sort(by: Self.before)
    }

    private mutating func siftUp(_ start: Int) {
        var child = start
        while child > 0, Self.before(heap[child], heap[(child - 1) / 2]) {
            heap.swapAt(child, (child - 1) / 2)
            child = (child - 1) / 2
        }
    }

    private mutating func siftDown(_ start: Int) {
        var parent = start
        while true {
            var first = parent
            for child in [2 * parent + 1, 2 * parent + 2] where child < heap.count {
                if Self.before(heap[child], heap[first]) { first = child }
            }
            if first == parent { return }
            heap.swapAt(parent, first)
            parent = first
        }
    }
}
