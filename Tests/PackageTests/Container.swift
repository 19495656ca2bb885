import FoundationEssentials
import Glibc
import Platform
import TestSupport
import Testing

@testable import Lab

/// A container from the project's Dockerfile. It needs no container engine, because `container.sh` carries
/// out the Dockerfile's instructions.
final class Container: ShellHost {
    let name: String
    let port: Network.Port
    /// The process outside of the container, which exits with the container's exit code.
    let process: ChildProcess
    /// The process that copies the container's output from a pipe to a file, as an engine does.
    let logReader: ChildProcess
    private let variables: [String]
    private let logPath: String

    /// Makes the build context in the claim's directory. Call this once before the first container starts.
    static func prepareContext(in claim: Claim) throws {
        let context = claim.directory + "/context"
        for name in ["Dockerfile", "start"] {
            try Tool.run(["install", "-D", "-t", "\(context)/packaging/docker", "\(Manual.docker)/\(name)"])
        }
        _ = try SystemdCluster.package(into: context)
        try Tool.run([
            BuiltPrograms.path("matriarch"), "secret", "create", "--output", claim.directory + "/secret",
        ])
    }

    /// Builds the image and starts the container. Its volume is the directory `name/changes/data` of the
    /// claim.
    ///
    /// - Parameter variables: The variables that `docker run` would get, apart from the cluster secret.
    /// - Parameter volumeSize: If this is given, the volume is an empty file system of this size instead.
    init(_ name: String, port: Network.Port, claim: Claim, variables: [String], volumeSize: String? = nil)
        throws
    {
        (self.name, self.port, logPath) = (name, port, "\(claim.directory)/\(name).log")
        self.variables = variables + ["CLUSTER_SECRET=\(try SourceTree.read(claim.directory + "/secret"))"]
        let (image, context) = (try #require(SystemdCluster.image).get(), claim.directory + "/context")
        let pipe = "\(claim.directory)/\(name).pipe"
        try system("mkfifo", pipe) { mkfifo(pipe, 0o600) }
        logReader = try ChildProcess.spawn(
            executable: "/bin/sh", arguments: ["-c", #"exec cat < "$0" > "$1""#, pipe, logPath],
            environment: Tool.variables([:]))
        let output = try system("open", pipe) { open(pipe, O_WRONLY | O_CLOEXEC) }
        defer { close(output) }
        let words =
            Network.inside(port.namespace) + [
                "bash", "\(SourceTree.directory(of: #filePath))/container.sh", image,
                "\(claim.directory)/\(name)",
                context, "\(context)/packaging/docker/Dockerfile",
            ] + self.variables
        process = try ChildProcess.spawn(
            executable: try Tool.path(words[0]), arguments: Array(words.dropFirst()),
            environment: Tool.variables(["volume_size": volumeSize ?? ""]), workingDirectory: "/",
            standardOutput: .descriptor(output), standardError: .descriptor(output))
    }

    var log: String { readText(logPath) ?? "no log" }

    /// The PID of the container's process 1, as the host sees it.
    var firstProcess: String { get throws { try SystemdMachine.firstProcess(below: process) } }

    /// Waits until the image is built and its entry point runs.
    func waitUntilStarted() throws {
        let hasStarted = waitUntil("\(name) has started", within: .seconds(600), every: .milliseconds(500)) {
            (try? firstProcess).map { Files.exists("/proc/\($0)/root/run/matriarch/conf.d/container.conf") }
                == true
        }
        if !hasStarted { throw LabError(log) }
    }

    /// Runs `script` as `docker exec` does: with the variables of `docker run`, and none that the start has
    /// set.
    func attempt(_ script: String, within limit: Duration) throws -> Tool.Outcome {
        let inside = ["nsenter", "-t", try firstProcess, "-m", "-p", "-n", "-i", "-r", "env"]
        return try Tool.attempt(inside + variables + ["bash", "-ec", script], within: limit)
    }

    /// Kills the container if it still runs.
    func remove() {
        for child in [process, logReader] where child.wait(until: BootClock.now()) == nil {
            #expect(throws: Never.self) { try child.signal(SIGKILL) }
            _ = child.wait(until: .after(.seconds(30)))
        }
    }
}
