/// The facts about this machine on which the default settings depend. The calling program collects them,
/// because the `Config` module performs no I/O.
public struct HostEnvironment: Sendable {
    public var hostName: String
    /// The IP addresses of the network interfaces, in the order of the interfaces, without loopback
    /// addresses.
    public var addresses: [String]
    /// All existing directories of the form `/usr/lib/postgresql/VERSION/bin` or `/usr/pgsql-VERSION/bin`.
    public var postgresBinDirectories: [String]
    public var environment: [String: String]

    public init(
        hostName: String, addresses: [String], postgresBinDirectories: [String], environment: [String: String]
    ) {
        self.hostName = hostName
        self.addresses = addresses
        self.postgresBinDirectories = postgresBinDirectories
        self.environment = environment
    }

    /// The directory with the newest installed Postgres; nil if none is installed. Major versions are
    /// compared as numbers, so 15 is newer than 9.
    var newestPostgresBinDirectory: String? {
        postgresBinDirectories.max {
            Int(HostEnvironment.version(in: $0)) ?? 0 < Int(HostEnvironment.version(in: $1)) ?? 0
        }
    }

    /// Returns the major version in the path `binDirectory`, in the same format as a `PG_VERSION` file.
    static func version(in binDirectory: String) -> Substring {
        binDirectory.split(separator: "/").dropLast().last?.split(separator: "-").last ?? ""
    }
}

/// The functions with which `ConfigurationReader` reads files and directories. The caller supplies them,
/// because the `Config` module performs no I/O.
public struct ConfigurationFileAccess {
    public enum Failure: Error, Hashable {
        case missing
        /// The file or directory exists but cannot be read. The value is the operating system's error
        /// message.
        case unreadable(String)
    }

    /// Returns the raw contents of a file. Decoding the bytes as text is left to the parser.
    public var bytes: (_ path: String) -> Result<[UInt8], Failure>
    /// Returns the names of the entries in a directory, in any order.
    public var names: (_ directory: String) -> Result<[String], Failure>

    public init(
        bytes: @escaping (_ path: String) -> Result<[UInt8], Failure>,
        names: @escaping (_ directory: String) -> Result<[String], Failure>
    ) {
        self.bytes = bytes
        self.names = names
    }
}
