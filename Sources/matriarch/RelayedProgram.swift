import Glibc
import Platform

/// Runs a client of Postgres with a socket of its own, whose connections the agents carry to the primary.
struct RelayedProgram {
    let send: RelayedSession.Send
    /// libpq puts it into the socket's name.
    let port: Int

    /// The terminal sends the first two to the program too. The next two are passed on.
    private static let signals = [SIGINT, SIGQUIT, SIGTERM, SIGHUP, SIGCHLD]

    /// - Returns: the program's exit status, as a shell gives it.
    func run(_ path: String, _ words: [String]) throws(SystemError) -> Int32 {
        // Only this user can enter the directory.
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
        // Each tells the primary that its session is over.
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

    /// Unlike a `ChildProcess`, the program keeps the terminal and the standard input.
    private static func spawn(_ path: String, _ words: [String]) throws(SystemError) -> pid_t {
        var (attributes, none, defaults) = (posix_spawnattr_t(), sigset_t(), sigset_t())
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        sigaddset(&defaults, SIGPIPE)
        posix_spawnattr_setsigmask(&attributes, &none)
        posix_spawnattr_setsigdefault(&attributes, &defaults)
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF))
        // A caller that ignores this signal would have the kernel reap the program without a word.
        signal(SIGCHLD, SIG_DFL)
        let arguments: [UnsafeMutablePointer<CChar>?] = words.map { strdup($0) } + [nil]
        defer { for argument in arguments { free(argument) } }
        var child: pid_t = 0
        let code = posix_spawn(&child, path, nil, &attributes, arguments, environ)
        guard code == 0 else { throw SystemError(call: "posix_spawn", code: code, detail: path) }
        return child
    }
}
