internal import Platform

/// Decides which configuration files and certificates a member has after a clone. The member keeps its own
/// files. It gets the source server's files only if its own are missing or unusable.
struct CloneConfigFileMerger {
    let instance: PostgresInstance

    static let certificates = [".crt", ".key", ".pem", ".crl"]
    private static let asideSuffix = ".before-clone"

    /// Moves the certificates and configuration files that this member needs from the base backup into the
    /// data directory. The backup's data files must already be installed.
    ///
    /// - Parameter isForeign: whether the local configuration files were written for another cluster or
    ///   another major version.
    /// - Returns: messages that tell the operator what was done.
    func complete(from backup: String, isForeign: Bool) throws -> [String] {
        let theirs = try Files.list(backup).filter {
            // A file name that is not valid UTF-8 changes when it is decoded, so `Files.exists` does not find
            // the file, and the file is skipped.
            !PostgresFiles.directories.contains($0) && Files.exists("\(backup)/\($0)")
        }
        func bring(where isWanted: (String) -> Bool) throws -> [String] {
            try theirs.filter { Files.exists("\(backup)/\($0)") && isWanted($0) }.compactMap {
                try replace($0, from: backup)
            }
        }
        func isMissing(_ name: String) -> Bool { Files.isMissing(instance.data(name)) }
        _ = try bring { name in isMissing(name) && Self.certificates.contains(where: name.hasSuffix) }
        guard let reason = isForeign ? "it was written for another cluster or another major version" : refusal
        else { return [] }
        try Files.removeDurably(instance.data(ClusterSettingsFile.provenName))
        var aside = try bring { isMissing($0) || $0.hasSuffix(".conf") }
        if refusal != nil {
            aside += try bring { name in
                let names = (try? Files.list("\(backup)/\(name)")) ?? []
                return names.contains { $0.hasSuffix(".conf") } && !Files.isMountPoint(instance.data(name))
            }
        }
        let kept = aside.isEmpty ? "" : ". The previous files are kept as \(aside.joined(separator: ", "))"
        return [
            "the configuration files were taken from the clone, because this member's own configuration "
                + "can't be used: \(reason)\(kept)"
        ]
    }

    /// The error that Postgres reports when it reads the local configuration, or nil if the configuration is
    /// readable.
    private var refusal: String? {
        do {
            _ = try instance.run(
                "postgres", ["-D", instance.dataDirectory, "-C", "data_directory"], timeout: .seconds(20))
            return nil
        } catch { return "\(error)" }
    }

    /// Moves the file or directory `name` from the backup into the data directory. An existing entry of that
    /// name is renamed first, unless it is one of the agent's own settings files, which are rewritten at each
    /// start.
    ///
    /// - Returns: the new name of the existing entry, or nil if nothing was renamed.
    private func replace(_ name: String, from backup: String) throws -> String? {
        let path = instance.data(name)
        var aside: String?
        if try Files.isPresent(path), !(name.hasPrefix("matriarch") && name.hasSuffix(".conf")) {
            let unused = try Files.unusedName(path + Self.asideSuffix)
            try Files.move(path, to: unused)
            aside = String(unused.dropFirst(instance.dataDirectory.count + 1))
        }
        try PostgresFiles.moveEntry(name, "\(backup)/\(name)", to: path)
        try Files.syncDirectory(instance.dataDirectory)
        return aside
    }
}
