import Platform
import TestSupport
import Testing

@Suite(.requiresPrograms("matriarchd")) struct ExitTests {
    /// A probe's thread may be inside OpenSSL when the agent ends. The loader tells which handlers run.
    @Test func theAgentEndsWithoutTheExitHandlersOfItsLibraries() throws {
        let (exit, output, loader) = try ChildProcess.run(
            BuiltPrograms.path("matriarchd"), ["--version"], environment: ["LD_DEBUG": "files"],
            until: Deadline.after(.seconds(60)), captureLimit: 1 << 20)
        #expect(exit == .status(0) && output.hasPrefix("matriarchd "))
        #expect(loader.contains("calling init") && !loader.contains("calling fini"))
    }
}
