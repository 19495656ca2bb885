/// An error that stops the agent's start with exit code 78. The operator fixes it, for example by editing the
/// configuration, changing a file's owner or freeing a port.
struct StartError: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}
