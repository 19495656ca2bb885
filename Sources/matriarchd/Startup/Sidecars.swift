import Config
import Glibc
import Platform
import Postgres

/// The guard or the proxy, which both outlive the agent: the program and its arguments on this node.
///
/// systemd starts a sidecar through `matriarchd --run-…` if it has a unit. Otherwise the agent does.
struct Sidecar {
    /// The directory where packages install the sidecars.
    private static let libexec = "/usr/libexec/matriarch"

    let program: String
    /// Flags and their values in turn.
    let arguments: [String]
    /// The flags that a process with these settings must not have.
    var absent: [String] = []

    /// Whether the agent starts guard and proxy itself, as without a service manager.
    static var areStartedByAgent: Bool { ChildProcess.ownEnvironment["MATRIARCH_UNITS"] != "separate" }

    /// Finds the program beside the agent's binary in a build tree, and otherwise in libexec.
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

    /// Starts the sidecar in a session of its own. It logs where the agent logs.
    func start() throws {
        let path = try Sidecar.path(of: program)
        _ = try ChildProcess.spawn(executable: path, arguments: arguments, detached: true)
        Log.info("started \(program)")
    }

    /// Replaces this process by the sidecar.
    ///
    /// - Returns: why that failed.
    func takeOver() throws -> SystemError {
        let path = try Sidecar.path(of: program)
        return ChildProcess.become(path, [path] + arguments)
    }

    /// Whether a running process was started with other settings than these. Additional flags are ignored.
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

    func guardProgram() throws -> GuardProgram {
        var program = GuardProgram(
            executable: try Sidecar.path(of: "matriarch-guard"), runtimeDirectory: runtimeDirectory,
            dataDirectory: dataDirectory, postgres: postgresProgram)
        if let watchdogDevice, nodeKind == .data {
            program.watchdog = (watchdogDevice, watchdogTimeout.wholeSeconds)
        }
        return program
    }

    /// Nil on a released node.
    func guardSidecar() throws -> Sidecar? {
        isReleased ? nil : Sidecar(program: "matriarch-guard", arguments: try guardProgram().arguments)
    }

    /// Nil when the proxy is turned off, and on a released node, whose Postgres has the port.
    var proxySidecar: Sidecar? {
        guard hasProxy, !isReleased else { return nil }
        let always = [
            "--runtime-directory", runtimeDirectory, "--listen-address", listenAddress, "--port",
            String(proxyPort), "--read-port", String(proxyReadonlyPort), "--hold-time",
            "\(proxyHoldTime.milliseconds)ms", "--hold-limit", String(proxyHoldLimit),
        ]
        // Unset options are left out, so that a proxy of an earlier version need not be restarted.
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
