import FoundationEssentials
import Glibc
import Platform
import TestSupport
import Testing

@testable import Lab

/// A Debian with systemd as process 1, in a network namespace of its own.
final class SystemdMachine: ShellHost {
    let name: String
    let address: String
    private let image: String
    let port: Network.Port
    private let room: String
    private let cgroup: String
    private var process: ChildProcess?

    init(_ name: String, image: String, port: Network.Port, claim: Claim) throws {
        self.name = name
        self.image = image
        self.port = port
        address = port.address
        room = "\(claim.directory)/\(name)"
        cgroup = try "\(SystemdMachine.cgroups())/\(claim.tag)\(name)"
        try FileManager.default.createDirectory(atPath: room, withIntermediateDirectories: true)
    }

    static func cgroups() throws -> String {
        let mounts = try Files.readText("/proc/mounts").split(separator: "\n").map {
            $0.split(separator: " ")
        }
        guard let found = mounts.first(where: { $0.count > 2 && $0[2] == "cgroup2" }) else {
            throw LabError("no cgroup2 is mounted here")
        }
        return String(found[1])
    }

    /// Switches it on and waits until systemd has started everything.
    func boot() throws {
        let log = open("\(room)/boot.log", O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o644)
        defer { close(log) }
        let words =
            Network.inside(port.namespace) + [
                "bash", "\(SourceTree.directory(of: #filePath))/boot.sh", image, room, name, cgroup,
            ]
        process = try ChildProcess.spawn(
            executable: try Tool.path(words[0]), arguments: Array(words.dropFirst()),
            environment: Tool.variables([:]), workingDirectory: "/", standardOutput: .descriptor(log),
            standardError: .descriptor(log))
        waitUntil("\(name) has booted", within: .seconds(90), every: .milliseconds(300)) {
            let state = try? attempt("systemctl is-system-running").output
            return state == "running\n" || state == "degraded\n"
        }
    }

    /// As if the plug were pulled: nobody inside gets a chance to do anything.
    func pullPlug() throws {
        try process?.signal(SIGKILL)
        _ = process?.wait(until: .after(.seconds(30)))
        process = nil
        waitUntil("nothing of \(name) is left") {
            (try? Files.readText("\(cgroup)/cgroup.events"))?.contains("populated 0") ?? true
        }
        removeCgroups()
    }

    /// Freezes all its processes, as a paused virtual machine is frozen, or lets them run again.
    func setFrozen(_ isFrozen: Bool) throws {
        try Tool.run(["sh", "-c", "echo \(isFrozen ? 1 : 0) > \"$0\"/cgroup.freeze", cgroup])
    }

    /// Switches it on again if it has ended by itself, as at a reboot.
    ///
    /// - Returns: whether it had.
    @discardableResult
    func bootIfOff() throws -> Bool {
        guard process?.wait(until: BootClock.now()) != nil else { return false }
        process = nil
        try pullPlug()
        try boot()
        return true
    }

    /// Only empty ones can be removed, the innermost first.
    private func removeCgroups() {
        _ = try? Tool.attempt(["find", cgroup, "-depth", "-type", "d", "-exec", "rmdir", "{}", ";"])
    }

    /// Process 1 of a machine as we see it: the only child of the process that made its namespaces.
    static func firstProcess(below process: ChildProcess?) throws -> String {
        guard let pid = process?.pid,
            let children = try? Files.readText("/proc/\(pid)/task/\(pid)/children"),
            let first = children.split(separator: " ").first
        else { throw LabError("it is switched off") }
        return String(first)
    }

    /// Types commands in a shell of root's.
    func attempt(_ script: String, within limit: Duration) throws -> Tool.Outcome {
        let inside =
            ["nsenter", "-t", try SystemdMachine.firstProcess(below: process)] + [
                "-m", "-p", "-u", "-i", "-n", "-C",
            ]
        let variables = ["PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "LC_ALL=C.UTF-8"]
        return try Tool.attempt(
            inside + ["env", "-i"] + variables + ["bash", "-euc", "cd\n" + script], within: limit)
    }

    /// Copies a file of ours into root's home.
    func take(_ path: String) throws {
        let name = path.split(separator: "/").last.map(String.init) ?? path
        let inside = "/proc/\(try SystemdMachine.firstProcess(below: process))/root/root/\(name)"
        try Data(contentsOf: URL(filePath: path)).write(to: URL(filePath: inside))
    }

    /// Copies a directory of ours to the same path there.
    func take(directory: String) throws {
        let root = "/proc/\(try SystemdMachine.firstProcess(below: process))/root"
        try Tool.run(["cp", "-a", "--parents", directory, root], within: .seconds(300))
    }

    /// A property of a unit, such as `MainPID`.
    func property(_ name: String, of unit: String) throws -> String {
        try type("systemctl show --property=\(name) --value \(unit)").filter { $0 != "\n" }
    }
}
