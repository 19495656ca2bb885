internal import Platform

/// What a clone does about configuration files and certificates. The node's own stay where they are; the
/// source's come only where those are missing or of no use.
struct OwnFiles {
    let instance: PostgresInstance

    static let certificates = [".crt", ".key", ".pem", ".crl"]
    private static let asideSuffix = ".before-clone"

    /// Brings what is needed from the base backup, once its data is in the data directory.
    ///
    /// - Parameter isForeign: the configuration here was written for other data.
    /// - Returns: what was done, for the operator.
    func complete(from backup: String, isForeign: Bool) throws -> [String] {
        let theirs = try Files.list(backup).filter {
            // A name that is no UTF-8 is not found again.
            !PostgresFiles.directories.contains($0) && Files.exists("\(backup)/\($0)")
        }
        func bring(where isWanted: (String) -> Bool) throws -> [String] {
            try theirs.filter { Files.exists("\(backup)/\($0)") && isWanted($0) }.compactMap {
                try replace($0, from: backup)
            }
        }
        func isMissing(_ name: String) -> Bool { !Files.exists(instance.data(name)) }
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

    /// Why Postgres can't read the configuration; nil when it can.
    private var refusal: String? {
        do {
            _ = try instance.run(
                "postgres", ["-D", instance.dataDirectory, "-C", "data_directory"], timeout: .seconds(20))
            return nil
        } catch { return "\(error)" }
    }

    /// - Returns: the new name of what was there. The agent's own files are written anew at each start.
    private func replace(_ name: String, from backup: String) throws -> String? {
        let path = instance.data(name)
        var aside: String?
        if Files.exists(path), !(name.hasPrefix("matriarch") && name.hasSuffix(".conf")) {
            let unused = Files.unusedName(path + Self.asideSuffix)
            try Files.move(path, to: unused)
            aside = String(unused.dropFirst(instance.dataDirectory.count + 1))
        }
        try PostgresFiles.moveEntry(name, "\(backup)/\(name)", to: path)
        try Files.syncDirectory(instance.dataDirectory)
        return aside
    }

    /// Release 0.2 kept the configuration in `<data_directory>.wal` during a rewind or a clone. If that was
    /// interrupted, the data directory has the source's or is gone, and gets the kept files back.
    func recoverKept() throws {
        let kept = instance.keptDirectory
        guard Files.exists(kept + "/PG_VERSION") else { return }
        if DataDirectory.isAbsent(instance) || Files.exists(instance.tornMarker) {
            try Files.replaceDurably(instance.tornMarker, [])
            try Files.makeDirectory(instance.dataDirectory)
            for name in try Files.list(kept) where WALNames.timeline(ofSegment: name) == nil {
                if Files.target(of: instance.data(name)) != nil { continue }
                try Files.replaceDurably(
                    instance.data(name), try Files.readAll("\(kept)/\(name)", limit: 1 << 20))
            }
        }
        try Files.removeTree(kept)
    }
}
