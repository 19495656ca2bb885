import FoundationEssentials
import Platform
import TestSupport
import Testing

/// The fuzzer's inputs, replayed without the fuzzer. A reader that one of them harms crashes the process.
@Suite struct CorpusTests {
    private static let folder = SourceTree.directory(of: #filePath)

    @Test(arguments: readers.keys.sorted())
    func aReaderBearsEveryInputThatWasKept(_ name: String) throws {
        let room = try TemporaryDirectory("corpus")
        let unpacking = try ChildProcess.run(
            "/bin/tar", ["-xf", Self.folder + "/corpus.tar.gz", "-C", room.path, "--no-same-owner"],
            until: .after(.seconds(3600)))
        try #require(unpacking.exit.isSuccess, "\(unpacking.error)")
        let read = try #require(readers[name])
        for directory in [room.file("corpus/\(name)"), "\(Self.folder)/Seeds/\(name)"] {
            let inputs = try Files.list(directory)
            #expect(!inputs.isEmpty, "\(directory) holds no input")
            for input in inputs { read(Array(try Data(contentsOf: URL(filePath: "\(directory)/\(input)")))) }
        }
    }
}
