internal import Glibc
internal import Platform

/// The entry point of the program `matriarch-proxy`.
public enum ProxyProgram {
    private static let usage: Int32 = 64
    private static let configuration: Int32 = 78

    /// Runs the proxy until it gets SIGTERM or SIGINT.
    ///
    /// On SIGUSR2 the proxy re-executes the binary on disk, and keeps all its sessions. It ignores SIGHUP and
    /// SIGUSR1, because `systemctl kill` may send a signal that is meant for the agent to all processes of a
    /// unit.
    ///
    /// - Returns: the exit status. It is 0 after a signal, 64 for wrong arguments, 78 for a port, address or
    ///   directory that the proxy can't use, and 1 for any other error.
    public static func run(arguments: [String]) -> Int32 {
        for number in [SIGHUP, SIGUSR1] { signal(number, SIG_IGN) }
        SignalWatch.block([SIGTERM, SIGINT, SIGUSR2])
        defer { Log.flush() }
        if arguments == [Reexec.question] {
            print(UpgradeState.format)
            return 0
        }
        do {
            guard let options = try ProxyOptions.parse(arguments) else {
                print(ProxyOptions.usage, terminator: "")
                return 0
            }
            try serve(options)
            return 0
        } catch let error as ProxyOptions.UsageError {
            Log.error("matriarch-proxy: \(error)")
            return usage
        } catch let error as SystemError {
            Log.error("matriarch-proxy cannot start: \(explained(error))")
            return [EADDRINUSE, EADDRNOTAVAIL, EACCES, EPERM, ENOENT, ENOTDIR, EINVAL].contains(error.code)
                ? configuration : 1
        } catch {
            Log.error("matriarch-proxy cannot start: \(error)")
            return 1
        }
    }

    private static func serve(_ options: ProxyOptions) throws {
        let loop = try EventLoop()
        let server = try ProxyServer(options: options, loop: loop)
        let reexec = try Reexec(of: server, on: loop)
        let signals = try SignalWatch([SIGTERM, SIGINT, SIGUSR2], on: loop) { number in
            if number == SIGUSR2 { reexec.begin() } else { loop.stop() }
        }
        let ports = ProxyPurpose.allCases.compactMap { purpose in
            options.ports[purpose].map { (purpose.rawValue, "\($0)") }
        }
        Log.notice("relaying", [("listen", options.listenAddress)] + ports)
        Systemd.notify("READY=1")
        loop.run()
        Systemd.notify("STOPPING=1")
        server.stop()
        signals.stop()
    }

    private static func explained(_ error: SystemError) -> String {
        switch error.code {
        case EADDRINUSE:
            "\(error): stop the process that uses the port (ss -ltnp shows it), "
                + "or set another proxy_port or proxy_readonly_port"
        case EADDRNOTAVAIL: "\(error): listen_address must be an address of this machine"
        case EACCES, EPERM:
            "\(error): the proxy's system user lacks the permission; check the port numbers and the "
                + "owner of the proxy's directories"
        default: "\(error)"
        }
    }
}
