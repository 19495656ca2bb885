import Platform
import Testing

@Suite struct TextTests {
    @Test(arguments: ["it's", "'\u{301}; echo other #", "\\ $HOME `id`", "two\r\nlines", ""])
    func aShellReadsAQuotedWordAsItWas(_ word: String) throws {
        let (exit, output, _) = try ChildProcess.run(
            "/bin/sh", ["-c", "printf %s \(word.shellQuoted)"], environment: [:],
            until: Deadline.after(.seconds(30)))
        #expect(exit.isSuccess)
        #expect(output == word)
    }

    @Test func aLineFeedIsReplacedAfterACarriageReturn() {
        #expect("a\r\nb".replacing(scalar: "\n", with: "\\n") == "a\r\\nb")
    }
}
