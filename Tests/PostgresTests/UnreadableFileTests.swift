import Migration
import Platform
import TestSupport
import Testing

@testable import Postgres

/// A file that can't be read is not taken for a missing one.
@Suite struct UnreadableFileTests {
    @Test(.requiresPostgres) func keptSettingsAndReleaseNotes() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let node = try Instance("a")
                let instance = node.postgres
                try Files.makeDirectory(instance.dataDirectory)
                #expect(try KeptSettings(of: instance).values.isEmpty && instance.releaseNotes().isEmpty)
                for name in [KeptSettings.fileName, "RELEASED"] {
                    try Files.makeDirectory(instance.data(name))
                }
                #expect(throws: SystemError.self) { try ManagedSettings(instance: instance).arguments }
                #expect(instance.hasReleaseNote)
                #expect(throws: SystemError.self) { try instance.releaseNotes() }
            }
        }
    }
}
