internal import Glibc
internal import Platform

/// Finds out which locales this machine has, and which collation versions Postgres would report on this
/// machine.
enum Locales {
    /// Whether the locale `name` is not installed. The check runs in a new process, because within one
    /// process glibc remembers a locale as missing even after the locale has been installed.
    static func isMissing(_ name: String) -> Bool {
        if ["", "C", "POSIX"].contains(name) { return false }
        return run("/usr/bin/locale", ["charmap"], ["LC_ALL": name])?.error.contains("Cannot set") ?? false
    }

    /// The version of the installed glibc, or nil if it can't be determined. A new process reports the
    /// version, because glibc may have been upgraded since the agent started.
    static var libcVersion: String? {
        run("/usr/bin/getconf", ["GNU_LIBC_VERSION"], [:])?.output.split(whereSeparator: \.isWhitespace).last
            .map(String.init)
    }

    /// Returns the collation version of `locale` in the ICU library that the `postgres` binary is linked
    /// with.
    ///
    /// - Returns: the text "no ICU" if Postgres was built without ICU. The result is nil if the library can't
    ///   be loaded, for example because it needs a newer C++ library than this process has.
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
        // The names of ICU's functions normally end with the library's major version, as in `ucol_open_72`.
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

    /// Runs a program with additional environment variables, and returns its exit status and output. The
    /// result is nil if the program can't be run, for example because this machine does not have it.
    private static func run(
        _ program: String, _ arguments: [String], _ variables: [String: String]
    ) -> (exit: ChildProcess.Exit, output: String, error: String)? {
        try? ChildProcess.run(
            program, arguments, environment: PostgresInstance.plainEnvironment.merging(variables) { $1 },
            until: .after(.seconds(20)))
    }
}
