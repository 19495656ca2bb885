internal import Platform

/// Finds libraries as Postgres does (dfmgr.c), where no Postgres can be asked.
package struct Libraries {
    private let instance: PostgresInstance
    private let path: [String]
    /// What `$libdir` stands for; nil where the libraries are in an unusual place.
    private let own: String?

    /// - Parameter path: the value of `dynamic_library_path`; nil for its default.
    package init(_ instance: PostgresInstance, path: String?) {
        self.instance = instance
        self.path = (path ?? "$libdir").split(separator: ":").map(String.init)
        // These are Debian's directory and that of a build whose prefix does not name Postgres. Every
        // installation has plpgsql.
        own = ["lib", "lib/postgresql"].map { "\(Files.directory(of: instance.binDirectory))/\($0)" }
            .first { Files.exists($0 + "/plpgsql.so") }
    }

    var areKnown: Bool { own != nil }

    /// The names in a setting's list of libraries.
    package static func names(in list: String) -> [String] {
        list.matches(of: #/"([^"]*)"|([^,"\s](?:[^,"]*[^,"\s])?)/#).map { String($0.1 ?? $0.2 ?? "") }
            .filter { !$0.isEmpty }
    }

    /// Whether the name leads into the data directory.
    static func isRelative(_ name: String) -> Bool {
        name.contains("/") && !name.hasPrefix("/") && !name.hasPrefix("$")
    }

    /// The libraries of a setting's list that are surely not installed here.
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

    /// Whether a library has a symbol of that name. The symbols are near the start of the file.
    static func defines(_ symbol: String, _ file: String) -> Bool {
        guard let bytes = try? Files.read(file, at: 0, count: 4 << 20) else { return false }
        return bytes.firstRange(of: Array(symbol.utf8) + [0]) != nil
    }

    static func lack(of library: String, in setting: String) -> String {
        "\(setting): the library \(library) is not installed here: install its package"
    }

    /// Adds to Postgres' message about a library that it does not find what to do about it.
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
