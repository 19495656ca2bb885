internal import Glibc
internal import Platform

/// The Unix socket on which the proxy accepts local clients. It has the name that libpq expects for a
/// server's socket, `.s.PGSQL.<port>`.
struct UnixListener {
    let listener: Int32
    private let path: String

    /// Creates the socket in `directory`. A leftover socket file on which no process listens is replaced.
    ///
    /// - Parameter inherited: the descriptor of the socket, if the proxy already listened on it before it
    ///   re-executed itself.
    /// - Throws: EADDRINUSE if another server is listening on the socket.
    init(in directory: String, port: UInt16, inherited: Int32? = nil) throws(SystemError) {
        path = "\(directory)/.s.PGSQL.\(port)"
        if let inherited {
            listener = inherited
            return
        }
        if Sockets.hasListener(path) { throw SystemError(call: "bind", code: EADDRINUSE, detail: path) }
        // Every user may connect, as to Postgres's own socket. The primary decides who may log in.
        listener = try Sockets.listen(on: .unix(path), mode: 0o777)
    }

    func remove() { unlink(path) }
}
