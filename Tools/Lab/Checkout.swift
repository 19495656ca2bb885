internal import FoundationEssentials
internal import Platform

/// Files of the repository in which this program was built, by their paths from its root.
public enum Checkout {
    public static func read(_ path: String) throws -> String {
        try Files.readText("\(Programs.sourceRoot)/\(path)", limit: 1 << 20)
    }

    /// Overwrites in place, so that the file keeps its owner when root runs the program.
    public static func write(_ text: String, to path: String) throws {
        try Data(text.utf8).write(to: URL(filePath: "\(Programs.sourceRoot)/\(path)"))
    }
}
