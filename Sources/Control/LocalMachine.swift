public import Config
import Glibc
import Platform

/// What the settings' defaults depend on, read from this machine, the same for agent and command line.
public enum LocalMachine {
    public static var facts: Machine {
        Machine(
            hostName: HostName.current, addresses: [Sockets.firstOutsideAddress()?.host].compactMap(\.self),
            postgresBinDirectories: servers(in: "/usr"), environment: ChildProcess.ownEnvironment)
    }

    /// Where Debian and the RPMs of postgresql.org install. The client's programs may be there alone.
    static func servers(in usr: String) -> [String] {
        let debian = ((try? Files.list(usr + "/lib/postgresql")) ?? []).map { "lib/postgresql/" + $0 }
        let rpm = ((try? Files.list(usr)) ?? []).filter { $0.hasPrefix("pgsql-") }
        return (debian + rpm).map { "\(usr)/\($0)/bin" }.filter { Files.exists($0 + "/postgres") }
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
