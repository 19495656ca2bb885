import TestSupport
import Testing

/// The folder of one release; see docs/internals/compatibility.md.
struct Recording: Sendable, CustomTestStringConvertible {
    private static let below = "Tests/ReleaseTests/Recorded"

    /// Such as `0.2`.
    let release: String
    let folder: String

    init(release: String, in parent: String = SourceTree.root + "/" + Recording.below) {
        self.release = release
        folder = parent + "/" + release
    }

    private static var releases: [Substring] {
        SourceTree.files(below: below).map { $0.dropFirst(below.count + 1).split(separator: "/") }
            .filter { $0.count > 1 }.map { $0[0] }
    }

    /// Oldest first.
    static let all = Set(releases)
        .map { Recording(release: String($0)) }
        .sorted { $0.numbers.lexicographicallyPrecedes($1.numbers) }

    /// Of 0.1 there are only states, as the simulator had them.
    static let withStateDirectory = all.filter { $0.release != "0.1" }

    /// The last release. Only its recording also has the messages, the hello and the surface.
    static let newest = all[all.count - 1]

    var numbers: [Int] { release.split(separator: ".").compactMap { Int($0) } }
    var testDescription: String { release }

    func path(_ name: String) -> String { folder + "/" + name }

    func lines(of name: String) throws -> [String] {
        try SourceTree.read(path(name)).utf8.split(separator: 10).map { String(decoding: $0, as: UTF8.self) }
    }

    /// The names of its recordings of formats.
    var formatFiles: [String] {
        SourceTree.files(below: "\(Self.below)/\(release)/formats").compactMap {
            $0.split(separator: "/").last.map(String.init)
        }
    }
}
