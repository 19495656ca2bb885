internal import Synchronization

/// A mutex-protected value that one thread updates and other threads read. A reader always gets a complete
/// copy of the latest value, and holds the lock only while it makes the copy.
public final class SharedValue<Value: Sendable>: Sendable {
    private let box: Mutex<Value>

    public init(_ value: Value) { box = Mutex(value) }

    public var value: Value {
        get { box.withLock { $0 } }
        set { box.withLock { $0 = newValue } }
    }
}
