internal import Platform

/// A Patroni or repmgrd process that is running on this machine. Its configuration is read to find out which
/// data directory it manages.
struct HAManagerProcess {
    let manager: HAManagerKind
    let pid: Int32
    private let arguments: [String]

    private static let mostBytes = 1 << 20

    /// Returns the Patroni and repmgrd processes that manage the data directory `directory`.
    ///
    /// - Parameter suspected: The managers that have left traces in `directory`. A process of such a manager
    ///   is also returned if its data directory cannot be determined, provided that it runs as the owner of
    ///   `directory` and not in another container.
    static func all(managing directory: String, suspected: [HAManagerKind]) throws -> [HAManagerProcess] {
        let owner = try Files.owner(of: directory).uid
        let found = try Files.list("/proc").compactMap { Int32($0) }.sorted().compactMap(
            HAManagerProcess.init)
        let managing = found.filter { process in
            guard let named = process.dataDirectory else {
                return suspected.contains(process.manager) && ProcessTable.entry(process.pid)?.uid == owner
                    && !process.hasOtherNetwork
            }
            return Files.isSame(process.reachable(named), directory)
        }
        // Patroni forks child processes for some of its work, so only the parent is reported.
        return managing.filter { process in
            !managing.contains { $0.pid == ProcessTable.entry(process.pid)?.parent }
        }
    }

    private init?(pid: Int32) {
        guard var words = ProcessTable.arguments(pid)?[...] else { return nil }
        func name(_ path: String?) -> Substring { path?.split(separator: "/").last ?? "" }
        // For a Python process, the interpreter's options are skipped to get to the name of the script, or of
        // the module after `-m`.
        if name(words.first).hasPrefix("python") { words = words.dropFirst().drop { $0.hasPrefix("-") } }
        let program = name(words.first)
        guard
            let manager = HAManagerKind.allCases.first(where: {
                program == $0.program || program == $0.program + ".py"
            })
        else { return nil }
        (self.manager, self.pid, arguments) = (manager, pid, Array(words.dropFirst()))
    }

    var obstacle: String {
        let what =
            dataDirectory == nil
            ? "may be managing this data directory, but adopt could not tell from its "
                + "configuration"
            : "manages this data directory"
        return "\(manager.daemon) (process \(pid)) \(what). You must both pause the cluster and "
            + "stop \(manager.daemon): \(manager.remedy)"
    }

    private var hasOtherNetwork: Bool {
        let theirs = "/proc/\(pid)/ns/net"
        return Files.size(of: theirs) != nil && !Files.isSame(theirs, "/proc/self/ns/net")
    }

    /// The data directory that the process's configuration names; nil if the configuration cannot be read or
    /// has no usable path.
    private var dataDirectory: String? {
        let named = manager == .patroni ? patroniDirectory : repmgrDirectory
        return named.flatMap { Files.exists(reachable($0)) || $0.hasPrefix("/") ? $0 : nil }
    }

    /// The data directory in Patroni's configuration. As in Patroni, the environment overrides the files, and
    /// a later file in a configuration directory overrides an earlier one.
    private var patroniDirectory: String? {
        if let named = variable("PATRONI_POSTGRESQL_DATA_DIR") { return named }
        var texts = [variable("PATRONI_CONFIGURATION")]
        if let path = arguments.last.map(reachable), Files.exists(path) {
            let names = (try? Files.list(path))?.filter { $0.hasSuffix(".yml") || $0.hasSuffix(".yaml") }
            texts = (names?.sorted().map { "\(path)/\($0)" } ?? [path]).map(Self.text)
        }
        let setting = #/(?m)^[^#\n]*?\bdata_dir["']?[ \t]*:[ \t]*(?:"([^"\\\n]*)"|'([^'\n]*)'|([^\n,}]*))/#
        // Patroni's built-in Raft has a `data_dir` setting too. A directory that contains PG_VERSION is
        // therefore preferred.
        let named = texts.compactMap { $0 }.flatMap { $0.matches(of: setting) }.map { match in
            String(match.1 ?? match.2 ?? (match.3 ?? "").replacing(/\s+(#.*)?$/, with: ""))
        }
        return named.last { Files.exists(reachable($0) + "/PG_VERSION") }
            ?? (named.allSatisfy { $0.hasPrefix("/") } ? named.last : nil)
    }

    private var repmgrDirectory: String? {
        var paths = ["repmgr.conf", "/etc/repmgr.conf"]
        for (word, next) in zip(arguments, arguments.dropFirst() + [""]) {
            guard let match = word.wholeMatch(of: /(?:-f|--config-file=?)(.*)/) else { continue }
            paths = [match.1.isEmpty ? next : String(match.1)]
        }
        let setting = #/(?m)^[ \t]*data_directory[ \t]*=?[ \t]*(?:'([^'\\\n]*)'(?!')|([^\s#']+))/#
        let text = paths.map(reachable).first(where: Files.exists).flatMap(Self.text)
        return text?.matches(of: setting).last.map { String($0.1 ?? $0.2 ?? "") }
    }

    /// Translates a path as the manager's process sees it into a path that this process can open. The manager
    /// may have a different root directory and working directory.
    private func reachable(_ path: String) -> String {
        guard path.hasPrefix("/") else { return "/proc/\(pid)/cwd/\(path)" }
        return Files.isDirectory("/proc/\(pid)/root") ? "/proc/\(pid)/root\(path)" : path
    }

    private func variable(_ name: String) -> String? {
        let all = Self.text("/proc/\(pid)/environ")?.split(separator: "\0")
        return all?.first { $0.hasPrefix(name + "=") }.map { String($0.dropFirst(name.count + 1)) }
    }

    private static func text(_ path: String) -> String? {
        (try? Files.readAll(path, limit: mostBytes)).map { bytes in
            String(decoding: bytes.filter { $0 != UInt8(ascii: "\r") }, as: UTF8.self)
        }
    }
}
