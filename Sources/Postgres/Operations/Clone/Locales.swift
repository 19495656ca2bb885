internal import Glibc
internal import Platform

/// The locales of this machine, and the versions that Postgres would find for their collations.
enum Locales {
    /// Asks a new process, because glibc remembers that a locale was missing even after it is installed.
    static func isMissing(_ name: String) -> Bool {
        if ["", "C", "POSIX"].contains(name) { return false }
        return run("/usr/bin/locale", ["charmap"], ["LC_ALL": name])?.error.contains("Cannot set") ?? false
    }

    /// Asks a new process, because the library may have been upgraded since the agent started.
    static var libcVersion: String? {
        run("/usr/bin/getconf", ["GNU_LIBC_VERSION"], [:])?.output.split(whereSeparator: \.isWhitespace).last
            .map(String.init)
    }

    /// Asks the ICU that the server is linked with.
    ///
    /// - Returns: "no ICU" for a server without it. Nil where it can't be loaded, as when it needs a newer
    ///   C++ library than this process has.
    static func icuVersion(of locale: String, in instance: PostgresInstance) -> String? {
        typealias Open = @convention(c) (UnsafePointer<CChar>, UnsafeMutablePointer<Int32>) -> OpaquePointer?
        typealias Version = @convention(c) (OpaquePointer, UnsafeMutablePointer<UInt8>) -> Void
        typealias Close = @convention(c) (OpaquePointer) -> Void
        guard let linked = run("/usr/bin/ldd", [instance.program("postgres")], [:])?.output,
            linked.contains("libc.so")
        else { return nil }
        guard let match = linked.firstMatch(of: #/libicui18n\.so\.(\d+) => (\/\S+)/#) else { return "no ICU" }
        guard let library = dlopen(String(match.2), RTLD_NOW) else { return nil }
        defer { dlclose(library) }
        // ICU's functions have its major version in their names.
        func function<Function>(_ name: String, _ type: Function.Type) -> Function? {
            (dlsym(library, "\(name)_\(match.1)") ?? dlsym(library, name)).map { unsafeBitCast($0, to: type) }
        }
        var status: Int32 = 0
        guard let open = function("ucol_open", Open.self), let close = function("ucol_close", Close.self),
            let version = function("ucol_getVersion", Version.self), let collator = open(locale, &status)
        else { return nil }
        defer { close(collator) }
        var parts = [UInt8](repeating: 0, count: 4)
        version(collator, &parts)
        while parts.count > 2, parts.last == 0 { parts.removeLast() }
        return parts.map { String($0) }.joined(separator: ".")
    }

    /// - Returns: nil where this machine has no such program.
    private static func run(
        _ program: String, _ arguments: [String], _ variables: [String: String]
    ) -> (exit: ChildProcess.Exit, output: String, error: String)? {
        try? ChildProcess.run(
            program, arguments, environment: PostgresInstance.plainEnvironment.merging(variables) { $1 },
            until: .after(.seconds(20)))
    }
}
