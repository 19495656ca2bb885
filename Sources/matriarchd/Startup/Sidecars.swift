import Config
import Glibc
import Platform
import Postgres

/// The program name and arguments of a process that runs beside the agent and survives its restarts. There
/// are two such sidecars: the guard (the parent process of Postgres) and the proxy.
///
/// If a sidecar has its own systemd unit, systemd starts it through `matriarchd --run-…`. Otherwise the agent
/// starts it.
struct Sidecar {
    /// The directory where packages install the sidecars.
    private static let libexec = "/usr/libexec/matriarch"

    let program: String
    /// The command-line arguments, in which each flag is followed by its value.
    let arguments: [String]
    /// The optional flags that the current settings leave out. A running process that has one of them was
    /// started with other settings.
    var absent: [String] = []

    /// Whether the agent starts the guard and the proxy itself, because they have no systemd units of their
    /// own.
    static var areStartedByAgent: Bool { ChildProcess.ownEnvironment["MATRIARCH_UNITS"] != "separate" }

    /// Returns the path of `program`. It searches the directory in `MATRIARCH_LIBEXEC`, then the directory of
    /// the agent's binary (as in a build tree), and then `libexec`.
    static func path(of program: String) throws -> String {
        var candidates: [String] = []
        if let directory = ChildProcess.ownEnvironment["MATRIARCH_LIBEXEC"] {
            candidates.append("\(directory)/\(program)")
        }
        if let own = ownDirectory { candidates.append("\(own)/\(program)") }
        candidates.append("\(libexec)/\(program)")
        guard let found = candidates.first(where: { Files.exists($0) }) else {
            throw StartError(
                "\(program) is not found (\(candidates.joined(separator: ", "))): install it at one "
                    + "of these paths")
        }
        return found
    }

    private static var ownDirectory: String? {
        ProcessTable.program(getpid()).map { Files.directory(of: $0.path) }
    }

    /// Starts the sidecar as a detached process in a new session. The sidecar writes its log to the same
    /// place as the agent.
    func start() throws {
        let path = try Sidecar.path(of: program)
        _ = try ChildProcess.spawn(executable: path, arguments: arguments, detached: true)
        Log.info("started \(program)")
    }

    /// Replaces the current process with the sidecar, by an exec.
    ///
    /// - Returns: the error of the exec. The function does not return if the exec succeeds.
    func takeOver() throws -> SystemError {
        let path = try Sidecar.path(of: program)
        return ChildProcess.replaceProcessImage(path, [path] + arguments)
    }

    /// Returns whether the running process was started with settings that differ from `arguments`. Extra
    /// flags of the process are ignored, unless they are listed in `absent`.
    func hasOtherSettings(_ process: Int32) -> Bool {
        guard let running = ProcessTable.arguments(process) else { return false }
        if running.contains(where: absent.contains) { return true }
        return stride(from: 0, to: arguments.count, by: 2).contains { index in
            let isThere = running.indices.dropLast().contains {
                running[$0] == arguments[index] && running[$0 + 1] == arguments[index + 1]
            }
            return !isThere
        }
    }
}

extension Configuration {
    var postgresProgram: String { postgresInstance.binDirectory + "/postgres" }

    func guardProgram() throws -> GuardLaunchCommand {
        var program = GuardLaunchCommand(
            executable: try Sidecar.path(of: "matriarch-guard"), runtimeDirectory: runtimeDirectory,
            dataDirectory: dataDirectory, postgres: postgresProgram)
        if let watchdogDevice, nodeKind == .data {
            program.watchdog = (watchdogDevice, watchdogTimeout.wholeSeconds)
        }
        return program
    }

    /// Returns the guard's program and arguments, or nil if `matriarch release` has taken this node out of
    /// Matriarch's control.
    func guardSidecar() throws -> Sidecar? {
        isReleased ? nil : Sidecar(program: "matriarch-guard", arguments: try guardProgram().arguments)
    }

    /// The proxy's program and arguments. The value is nil if the proxy is turned off. It is also nil after
    /// `matriarch release`, because Postgres itself then listens on the proxy's port.
    var proxySidecar: Sidecar? {
        guard hasProxy, !isReleased else { return nil }
        let always = [
            "--runtime-directory", runtimeDirectory, "--listen-address", listenAddress, "--port",
            String(proxyPort), "--read-port", String(proxyReadonlyPort), "--hold-time",
            "\(proxyHoldTime.milliseconds)ms", "--hold-limit", String(proxyHoldLimit),
        ]
        // Options that are not set are left off the command line. A running proxy of an earlier version,
        // which lacks those flags, then still matches the settings and need not be restarted.
        let options = [
            ("--socket-directory", proxySocketDirectory),
            ("--pooler-port", proxyPoolerPort == 0 ? nil : String(proxyPoolerPort)),
            ("--proxy-protocol", proxyProtocol == .on ? "on" : nil),
        ]
        return Sidecar(
            program: "matriarch-proxy",
            arguments: always + options.flatMap { flag, value in value.map { [flag, $0] } ?? [] },
            absent: options.filter { $0.1 == nil }.map(\.0))
    }
}
