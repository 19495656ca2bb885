internal import Platform

/// Locates shared libraries by the same rules as Postgres (see dfmgr.c in its source), for use when no
/// running server can be queried.
package struct SharedLibraryLocator {
    private let instance: PostgresInstance
    private let path: [String]
    /// The directory that `$libdir` expands to. It is nil if Postgres's libraries are in none of the usual
    /// places.
    private let own: String?

    /// Creates a locator for the Postgres installation of `instance`.
    ///
    /// - Parameter path: The value of `dynamic_library_path`, or nil for the default of that setting.
    package init(_ instance: PostgresInstance, path: String?) {
        self.instance = instance
        self.path = (path ?? "$libdir").split(separator: ":").map(String.init)
        // Debian's packages use `lib`, and a source build whose prefix does not mention Postgres uses
        // `lib/postgresql`. The right directory is recognized by plpgsql, which every installation has.
        own = ["lib", "lib/postgresql"].map { "\(Files.directory(of: instance.binDirectory))/\($0)" }
            .first { Files.exists($0 + "/plpgsql.so") }
    }

    var areKnown: Bool { own != nil }

    /// Splits the value of a setting such as `shared_preload_libraries` into library names.
    package static func names(in list: String) -> [String] {
        list.matches(of: #/"([^"]*)"|([^,"\s](?:[^,"]*[^,"\s])?)/#).map { String($0.1 ?? $0.2 ?? "") }
            .filter { !$0.isEmpty }
    }

    /// Whether the library name is a relative path, which Postgres resolves against the data directory.
    static func isRelative(_ name: String) -> Bool {
        name.contains("/") && !name.hasPrefix("/") && !name.hasPrefix("$")
    }

    /// Returns the libraries in `list`, the value of `setting`, that are certainly not installed on this
    /// machine. The result is empty if `$libdir` is unknown.
    package func missing(in list: String, of setting: String = "") -> [String] {
        guard areKnown else { return [] }
        return Self.names(in: list).filter { name in
            let isPlugin = setting == "local_preload_libraries" && !name.contains("/")
            return !Self.isRelative(name) && file(of: isPlugin ? "$libdir/plugins/\(name)" : name) == nil
        }
    }

    package func file(of name: String) -> String? {
        let places =
            name.contains("/")
            ? [Self.isRelative(name) ? instance.data(name) : name] : path.map { "\($0)/\(name)" }
        return ["", ".so"].flatMap { suffix in
            places.map { $0.replacing("$libdir", with: own ?? "") + suffix }
        }
        .first { Files.exists($0) && !Files.isDirectory($0) }
    }

    /// Whether the library `file` contains the name `symbol`. Only the first 4 MB are searched, because the
    /// symbol table is near the start of the file.
    static func defines(_ symbol: String, _ file: String) -> Bool {
        guard let bytes = try? Files.read(file, at: 0, count: 4 << 20) else { return false }
        return bytes.firstRange(of: Array(symbol.utf8) + [0]) != nil
    }

    static func missingLibraryMessage(of library: String, in setting: String) -> String {
        "\(setting): the library \(library) is not installed here: install its package"
    }

    /// Appends advice for the operator if `message` is Postgres's error about a missing library. Any other
    /// message is returned unchanged.
    static func withRemedy(_ message: String) -> String {
        guard let name = message.firstMatch(of: #/could not access file "([^"]*)": No such file/#)?.1 else {
            return message
        }
        if name == "libpqwalreceiver" {
            return message + "; standbys need that library, so dynamic_library_path must contain $libdir"
        }
        return message + "; the library \(name) is not installed here: install its package"
    }
}
