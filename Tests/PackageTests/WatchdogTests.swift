import TestSupport
import Testing

@testable import Lab

/// The device is QEMU's i6300esb: no test opens one of this machine.
@Suite(
    "A node with a watchdog device", .tags(.watchdog), .requiresRoot,
    .requiresPrograms("matriarchd", "matriarch", "matriarch-guard", "matriarch-proxy"))
struct WatchdogTests {
    @Test("The machine is reset when guard and agent stop, and by nothing else")
    func reset() throws {
        let files = try Tool.run([SourceTree.root + "/scripts/fetch/qemu"], within: .seconds(600))
            .split(separator: "\n").last.map(String.init)
        let machine = try #require(files)
        let script = SourceTree.directory(of: #filePath) + "/watchdog.sh"
        let outcome = try Tool.attempt(
            [
                "qemu-system-x86_64", "-m", "2048", "-smp", "2", "-nographic", "-nic", "none", "-no-reboot",
                "-kernel", machine + "/kernel", "-initrd", machine + "/initrd", "-device", "i6300esb",
                "-device", "i6300esb",
                "-virtfs", "local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap",
                "-append", "console=ttyS0 quiet run=\(script) programs=\(BuiltPrograms.directory)",
            ], within: .seconds(800))
        let said = Comment(rawValue: outcome.output + outcome.error)
        let passed = outcome.output.matches(of: #/passed: ([a-z ]+)/#).map { String($0.1) }
        #expect(passed == ["refusals", "primary", "upgrade", "switchovers", "lost agent", "stop"], said)
        // With -no-reboot a reset ends QEMU. A kernel that panics hangs.
        #expect(outcome.status == 0 && outcome.output.contains("the guard and the agent stop"), said)
        #expect(!outcome.output.contains("failed: "), said)
    }
}
