public import Config
import Glibc
import Platform

/// What the settings' defaults depend on, read from this machine, the same for agent and command line.
public enum LocalMachine {
    private static let postgresRoot = "/usr/lib/postgresql"

    public static var facts: Machine {
        Machine(
            hostName: HostName.current, addresses: [Sockets.firstOutsideAddress()?.host].compactMap(\.self),
            postgresBinDirectories: servers(in: postgresRoot), environment: ChildProcess.ownEnvironment)
    }

    /// The client's programs lie in the same places, and may be there alone.
    static func servers(in root: String) -> [String] {
        let versions = (try? Files.list(root)) ?? []
        return versions.map { "\(root)/\($0)/bin" }.filter { Files.exists($0 + "/postgres") }
    }

    /// `matriarchd`: the one beside this program, or else the package's.
    public static var agentProgram: String {
        let beside = ProcessTable.program(getpid()).map { Files.directory(of: $0.path) + "/matriarchd" }
        return beside.flatMap { Files.exists($0) ? $0 : nil } ?? "/usr/bin/matriarchd"
    }

    /// Far more than any settings file holds.
    private static let mostSettingsBytes = 1 << 20

    /// The reader's way to files.
    public static var files: ConfigurationFiles {
        ConfigurationFiles(
            bytes: { path in
                looked { () throws(SystemError) in
                    try Files.readAll(path, limit: mostSettingsBytes)
                }
            },
            names: { directory in looked { () throws(SystemError) in try Files.list(directory) } })
    }

    /// Only what the system says is not there is missing: a file that may not be looked at is no reason to
    /// go on without it.
    private static func looked<Found>(
        _ look: () throws(SystemError) -> Found
    ) -> Result<Found, ConfigurationFiles.Failure> {
        do { return .success(try look()) } catch {
            return .failure(error.code == ENOENT ? .missing : .unreadable("\(error)"))
        }
    }
}
