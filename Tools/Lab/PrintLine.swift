internal import Glibc

/// One line on standard output or another descriptor; nothing any more once an interrupt clears up.
public func printLine(_ text: String, to descriptor: Int32 = 1) {
    Registry.giveWay()
    let line = text + "\n"
    _ = line.withCString { write(descriptor, $0, strlen($0)) }
}
