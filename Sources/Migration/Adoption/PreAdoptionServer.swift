internal import Glibc
internal import Platform
internal import Postgres

/// The Postgres server that is running, or last ran, in the data directory that `matriarch adopt` takes over.
/// This type reads that server's command line and settings, queries it, and stops it.
struct PreAdoptionServer {
    /// The Postgres instance whose data directory is the path at which the data is before the adoption.
    let old: PostgresInstance
    let postmaster: Postmaster?
    /// A superuser session on the server; nil if Postgres is stopped or no superuser login succeeded.
    private(set) var session: Connection?
    /// The parameters that were set on the postmaster's command line. They override all configuration files.
    private(set) var options: [(name: String, value: String)] = []
    /// The argument of the postmaster's `-D` option; nil if there was none. It may name a directory that
    /// holds only the configuration files.
    private var startDirectory: String?

    private static let stopTimeout = Duration.seconds(600)
    private static let shortOptions = [
        "-B": "shared_buffers", "-h": "listen_addresses", "-k": "unix_socket_directories",
        "-N": "max_connections", "-p": "port", "-S": "work_mem",
    ]
    private static let switches = [
        "-e": ("datestyle", "euro"), "-F": ("fsync", "off"), "-i": ("listen_addresses", "*"),
        "-l": ("ssl", "on"),
    ]

    init(_ old: PostgresInstance, password: String?) throws {
        self.old = old
        postmaster = Postmaster.find(old)
        let path = old.data("postmaster.opts")
        if Files.exists(path) { try read(try Files.readText(path)) }
        // These options are ignored if a Matriarch agent made the last start, which is the case for data that
        // was then converted with `matriarch release`.
        if options.contains(where: { $0.value.hasSuffix("/matriarch_hba.conf") }) { options = [] }
        if postmaster != nil { session = logIn(password) }
    }

    /// Parses the contents of postmaster.opts. That file has each argument in double quotes, without any
    /// escaping.
    private mutating func read(_ text: String) throws {
        let all = text.drop { $0 != "\"" }.dropFirst().dropLast(2)
        var words = all.split(separator: "\" \"", omittingEmptySubsequences: false).map(String.init)[...]
        while let word = words.popFirst(), !word.isEmpty {
            if let (name, value) = Self.switches[word] {
                options.append((name, value))
                continue
            }
            let flag = String(word.prefix(2))
            let argument = word.count > 2 ? String(word.dropFirst(2)) : words.popFirst() ?? ""
            if flag == "-D" {
                startDirectory = argument
            } else if let name = Self.shortOptions[flag] {
                options.append((name, argument))
            } else if flag == "-c" || flag == "--", let equals = argument.firstIndex(of: "=") {
                let name = argument[..<equals].lowercased().replacing("-", with: "_")
                options.append((name, String(argument[equals...].dropFirst())))
            } else {
                throw PostgresError.refused(
                    old.data("postmaster.opts"),
                    "Postgres was started with the option \(flag), which adopt can't carry over: restart "
                        + "Postgres without that option, then run adopt again"
                )
            }
        }
    }

    // MARK: Configuration files

    /// The directory in which Debian would keep this server's configuration. For example, it is
    /// `/etc/postgresql/15/main` for the data directory `/var/lib/postgresql/15/main`.
    private var debianDirectory: String {
        "/etc/postgresql/" + old.dataDirectory.split(separator: "/").suffix(2).joined(separator: "/")
    }

    /// The directory that was given with `-D`, if it holds a postgresql.conf but no data; otherwise nil.
    private var configurationDirectory: String? {
        guard let path = startDirectory, path.hasPrefix("/"), !Files.exists(path + "/PG_VERSION") else {
            return nil
        }
        return Files.exists(path + "/postgresql.conf") ? path : nil
    }

    /// Returns the path of the server's main configuration file (`config_file`).
    func settingsFile() throws -> String {
        if let path = try ask("show config_file").value { return path }
        if let named = options.last(where: { $0.name == "config_file" })?.value {
            // The data directory may have been moved or copied since the last start. So a file that was
            // inside it is looked for in the directory's current location first.
            let inside = startDirectory.flatMap {
                named.hasPrefix($0 + "/") ? named.dropFirst($0.count + 1) : nil
            }
            let places = (inside.map { [old.data(String($0))] } ?? []) + [named]
            if let path = places.first(where: { $0.hasPrefix("/") && Files.exists($0) }) { return path }
            throw PostgresError.refused(
                old.data("postmaster.opts"),
                "Postgres last ran with config_file = '\(named)', but that file was not found: put the "
                    + "file back, or start Postgres with the right config_file and run adopt again")
        }
        let places = [configurationDirectory, old.dataDirectory, debianDirectory].compactMap { $0 }
        guard let path = places.map({ $0 + "/postgresql.conf" }).first(where: Files.exists) else {
            throw PostgresError.refused(
                old.dataDirectory, "there is no postgresql.conf in this directory or in \(debianDirectory)")
        }
        return path
    }

    /// The directory in which Postgres looks for pg_hba.conf and pg_ident.conf unless `hba_file` or
    /// `ident_file` is set.
    var defaultDirectory: String { configurationDirectory ?? old.dataDirectory }

    /// Returns the value of the parameter `name` that Postgres would start with, given the configuration file
    /// `file`. The value is in the parameter's base unit.
    func configured(_ name: String, by file: String) throws -> String {
        let place = [("config_file", file), ("data_directory", old.dataDirectory)]
        let given = options.filter { $0.name == name }.map { ($0.name, $0.value) }
        let arguments = ["-C", name, "-D", defaultDirectory] + ManagedSettings.asArguments(given + place)
        do { return String(try old.run("postgres", arguments, timeout: .seconds(30)).dropLast()) } catch {
            throw PostgresError.refused(
                "Postgres can't read \(file)", PostgresInstance.errorMessage(in: "\(error)"))
        }
    }

    // MARK: The running server

    /// Runs a query in the superuser session. If there is no session, it returns no rows and does not fail.
    func ask(_ statement: String, _ values: [String?] = []) throws(PostgresError) -> Connection.Rows {
        try session?.query(statement, values, until: .after(.seconds(30))) ?? Connection.Rows()
    }

    private func logIn(_ password: String?) -> Connection? {
        guard let file = PostmasterFile(in: old.dataDirectory), let port = file.port,
            let directory = file.socketDirectory, let listen = file.listenAddress
        else { return nil }
        let socket = directory.isEmpty || directory.hasPrefix("/") ? directory : old.data(directory)
        let address = ["*", "0.0.0.0"].contains(listen) ? "127.0.0.1" : listen
        let given = ChildProcess.ownEnvironment
        var users: [String] = []
        for user in [given["PGUSER"], old.operatorRole].compactMap(\.self) + AuthidFileReader.names(in: old)
        where !users.contains(user) {
            users.append(user)
        }
        for host in [socket, address] where !host.isEmpty {
            for user in users {
                // Only a superuser may set these session options, so the login fails for any other role.
                var login = [
                    "host": host, "port": port, "user": user, "application_name": "matriarch adopt",
                    "gssencmode": "disable", "options": SessionOptions.superuser(on: old.version),
                ]
                login["password"] = given["PGPASSWORD"] ?? password
                let deadline = Deadline.after(.seconds(10))
                guard
                    let session = try? Connection.open(
                        login, inOneOf: AgentDatabase.wellKnown, until: deadline),
                    let directory = try? session.query("show data_directory", until: deadline).value
                else { continue }
                if Files.isSame(directory, old.dataDirectory) { return session }
            }
        }
        return nil
    }

    /// Stops Postgres with a fast shutdown, after which the connected standbys have all its WAL.
    ///
    /// Two checkpoints run first, so that the shutdown has little left to write. The second checkpoint writes
    /// what clients changed during the first.
    func stop() throws {
        guard let postmaster, let handle = try ProcessHandle(postmaster.entry) else { return }
        for _ in 1...2 { try session?.checkpoint(timeout: .seconds(3600)) }
        try handle.signal(SIGINT)
        guard handle.waitUntilGone(until: .after(Self.stopTimeout)) else {
            throw PostgresError.refused(
                "stopping Postgres",
                "process \(handle.pid) still runs after \(Self.stopTimeout.wholeSeconds) s: the "
                    + "Postgres log shows what it is waiting for. Run adopt again when the process has "
                    + "exited")
        }
    }
}
