import Platform

/// A list of this machine's mount points: either those that are currently mounted, or those that /etc/fstab
/// lists.
struct MountTable: Equatable {
    /// The paths of the mount points. The root file system is left out, because it is always mounted.
    let points: [String]

    static func mounted() throws(SystemError) -> MountTable {
        MountTable(mountInfo: try Files.readText("/proc/self/mountinfo", limit: 16 << 20))
    }

    static func declared() throws(SystemError) -> MountTable {
        MountTable(fstab: Files.exists("/etc/fstab") ? try Files.readText("/etc/fstab") : "")
    }

    init(fstab text: String) {
        points = Self.rows(text).filter { $0.count > 1 && !$0[0].hasPrefix("#") && $0[1].hasPrefix("/") }
            .map { Self.resolved($0[1]) }.filter { $0 != "/" }
    }

    /// Parses the text of /proc/self/mountinfo. Two kinds of entries are skipped, because they are not real
    /// disks: automount triggers, and directories that are bind-mounted onto themselves, as systemd does for
    /// `ReadWritePaths=`.
    init(mountInfo text: String) {
        let rows = Self.rows(text).filter { $0.count > 6 }
        let byID = Dictionary(rows.map { ($0[0], $0) }, uniquingKeysWith: { first, _ in first })
        points = rows.filter { row in
            let (device, root, point) = (row[2], row[3], row[4])
            if point == "/" || row.drop(while: { $0 != "-" }).dropFirst().first == "autofs" { return false }
            guard let parent = byID[row[1]], parent[2] == device else { return true }
            let below = Self.parts(point).dropFirst(Self.parts(parent[4]).count)
            return Self.parts(parent[3]) + below != Self.parts(root)
        }.map { $0[4] }
    }

    /// Returns the innermost mount point that contains `path`, or nil if the path is on the root file system.
    /// The path must already have been passed through `resolved`.
    func point(holding path: String) -> String? {
        points.filter { Self.parts(path).starts(with: Self.parts($0)) }.max { $0.count < $1.count }
    }

    /// Returns `path` with all symbolic links resolved. Unlike `realpath`, this function also accepts a path
    /// that does not exist.
    static func resolved(_ path: String) -> String {
        var (done, left, links): ([String], [String], Int) = ([], parts(path), 0)
        while !left.isEmpty {
            let part = left.removeFirst()
            if part == ".." {
                _ = done.popLast()
            } else if links < mostLinks, let target = Files.target(of: joined(done + [part])) {
                links += 1
                if target.hasPrefix("/") { done = [] }
                left = parts(target) + left
            } else {
                done.append(part)
            }
        }
        return joined(done)
    }

    /// The maximum number of symbolic links to follow in one path. Linux has the same limit.
    private static let mostLinks = 40

    private static func parts(_ path: String) -> [String] {
        path.split(separator: "/").filter { $0 != "." }.map(String.init)
    }

    private static func joined(_ parts: [String]) -> String { "/" + parts.joined(separator: "/") }

    /// Splits the text of fstab or mountinfo into rows of fields. Both files write whitespace and backslashes
    /// within a field as octal escapes, which are decoded here.
    private static func rows(_ text: String) -> [[String]] {
        let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")]
        return text.split(separator: "\n").map { line in
            line.split { $0 == " " || $0 == "\t" }.map { field in
                guard field.contains("\\") else { return String(field) }
                return escapes.reduce(String(field)) { $0.replacing($1.0, with: $1.1) }
            }
        }
    }
}
