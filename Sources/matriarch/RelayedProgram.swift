import Glibc
import Platform

/// Runs a Postgres client program, such as psql, against a temporary Unix socket that this process listens
/// on. Each connection to that socket is relayed through the agents to the primary.
struct RelayedProgram {
    let send: RelayedSession.Send
    /// The port number that the client program uses. libpq needs it to form the socket's file name,
    /// `.s.PGSQL.PORT`.
    let port: Int

    /// The signals that this process handles while the client program runs. SIGINT and SIGQUIT need no
    /// action, because the terminal also sends them to the client program. SIGTERM and SIGHUP are forwarded
    /// to that program, and SIGCHLD reports its exit.
    private static let signals = [SIGINT, SIGQUIT, SIGTERM, SIGHUP, SIGCHLD]

    /// Runs the program at `path` with the arguments `words`, and relays its connections until it exits.
    ///
    /// - Returns: The program's exit status, or 128 plus the signal number if a signal killed the program.
    func run(_ path: String, _ words: [String]) throws(SystemError) -> Int32 {
        // `mkdtemp` creates a directory that only the current user can access, so other users cannot connect
        // to the socket.
        var template = Array(("/tmp/matriarch." + String(repeating: "X", count: 6)).utf8CString)
        let made = template.withUnsafeMutableBufferPointer { buffer in
            buffer.baseAddress.flatMap { mkdtemp($0) }.map { String(cString: $0) }
        }
        guard let directory = made else { throw SystemError(call: "mkdtemp", code: errno, detail: "/tmp") }
        let socket = "\(directory)/.s.PGSQL.\(port)"
        defer {
            unlink(socket)
            rmdir(directory)
        }
        let (loop, listener) = (try EventLoop(), try Sockets.listen(on: .unix(socket)))
        setenv("PGHOST", directory, 1)
        var (child, status, carriers): (pid_t, Int32, [Thread]) = (0, 0, [])
        let watch = try SignalWatch(Self.signals, on: loop) { number in
            if number == SIGTERM || number == SIGHUP { kill(child, number) }
            if number == SIGCHLD, waitpid(child, &status, WNOHANG) != 0 { loop.stop() }
        }
        defer { watch.stop() }
        try loop.watch(listener, .read) { _ in
            do {
                if let client = try Sockets.accept(listener)?.fd { carriers.append(try carry(client)) }
            } catch {
                warn("\(error)")
                kill(child, SIGTERM)
            }
        }
        child = try Self.spawn(path, words)
        loop.run()
        // This process waits for the relay threads, so that each thread can notify the primary that its
        // session has ended.
        for carrier in carriers { carrier.join() }
        return status & 0x7F == 0 ? (status >> 8) & 0xFF : 128 + (status & 0x7F)
    }

    private func carry(_ client: Int32) throws(SystemError) -> Thread {
        try Thread.start(name: "requests") { [send] in
            defer { close(client) }
            do { try RelayedSession(send).carry(client) } catch {
                warn("\(error)")
            }
        }
    }

    /// Starts the client program and returns its process ID. Unlike a program started with `ChildProcess`,
    /// the client program inherits the terminal and the standard input.
    private static func spawn(_ path: String, _ words: [String]) throws(SystemError) -> pid_t {
        var (attributes, none, defaults) = (posix_spawnattr_t(), sigset_t(), sigset_t())
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        sigaddset(&defaults, SIGPIPE)
        posix_spawnattr_setsigmask(&attributes, &none)
        posix_spawnattr_setsigdefault(&attributes, &defaults)
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF))
        // If this process had inherited an ignored SIGCHLD, the kernel would reap the client program
        // automatically, and its exit would go unnoticed.
        signal(SIGCHLD, SIG_DFL)
        let arguments: [UnsafeMutablePointer<CChar>?] = words.map { strdup($0) } + [nil]
        defer { for argument in arguments { free(argument) } }
        var child: pid_t = 0
        let code = posix_spawn(&child, path, nil, &attributes, arguments, environ)
        guard code == 0 else { throw SystemError(call: "posix_spawn", code: code, detail: path) }
        return child
    }
}
