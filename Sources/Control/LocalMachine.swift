public import Config
import Glibc
import Platform

/// Reads the properties of this machine that the default settings depend on, and gives access to its
/// configuration files. The agent and the `matriarch` program both use this type, so that they arrive at the
/// same settings.
public enum LocalMachine {
    public static var facts: HostEnvironment {
        HostEnvironment(
            hostName: HostName.current, addresses: [Sockets.firstOutsideAddress()?.host].compactMap(\.self),
            postgresBinDirectories: servers(in: "/usr"), environment: ChildProcess.ownEnvironment)
    }

    /// Returns the `bin` directories of the Postgres servers that Debian's packages or the RPMs of
    /// postgresql.org have installed under `usr`. A directory that contains only client programs is skipped.
    static func servers(in usr: String) -> [String] {
        let debian = ((try? Files.list(usr + "/lib/postgresql")) ?? []).map { "lib/postgresql/" + $0 }
        let rpm = ((try? Files.list(usr)) ?? []).filter { $0.hasPrefix("pgsql-") }
        return (debian + rpm).map { "\(usr)/\($0)/bin" }.filter { Files.exists($0 + "/postgres") }
    }

    /// The path of `matriarchd`. This is the `matriarchd` in the directory of the running program if one
    /// exists, and otherwise the one that the package installs.
    public static var agentProgram: String {
        let beside = ProcessTable.program(getpid()).map { Files.directory(of: $0.path) + "/matriarchd" }
        return beside.flatMap { Files.exists($0) ? $0 : nil } ?? "/usr/bin/matriarchd"
    }

    /// The maximum size of a configuration file, in bytes. Real files are far smaller.
    private static let mostSettingsBytes = 1 << 20

    /// The functions with which the configuration parser reads files and lists directories on this machine.
    public static var files: ConfigurationFileAccess {
        ConfigurationFileAccess(
            bytes: { path in
                classifyingFileErrors { () throws(SystemError) in
                    try Files.readAll(path, limit: mostSettingsBytes)
                }
            },
            names: { directory in
                classifyingFileErrors { () throws(SystemError) in try Files.list(directory) }
            })
    }

    /// Runs the file operation `look` and classifies its error. Only ENOENT counts as a missing file. Any
    /// other error, such as a denied permission, is reported as unreadable, so that the caller does not
    /// silently continue without the file's settings.
    private static func classifyingFileErrors<Found>(
        _ look: () throws(SystemError) -> Found
    ) -> Result<Found, ConfigurationFileAccess.Failure> {
        do { return .success(try look()) } catch {
            return .failure(error.code == ENOENT ? .missing : .unreadable("\(error)"))
        }
    }
}
