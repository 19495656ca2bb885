import Migration
import Platform
import TestSupport
import Testing

@testable import Postgres

/// A file that can't be read is not taken for a missing one.
@Suite struct UnreadableFileTests {
    @Test(.requiresPostgres) func oldDataDoesNotTakeATablespaceThatMayBeInUse() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let node = try Instance("a")
                try Files.makeDirectory(node.postgres.dataDirectory)
                try node.shell(
                    """
                    mkdir -p pg_tblspc ../data.previous/pg_tblspc ../fast/PG_15_1; ln -s fast ../alias
                    ln -s "$PWD/../fast" ../data.previous/pg_tblspc/7; ln -s "$PWD/../alias" pg_tblspc/7
                    """)
                let previous = PreviousDataDirectory(instance: node.postgres)
                for mode in ["000", "400"] {
                    try node.shell("chmod \(mode) pg_tblspc")
                    #expect(throws: (any Error).self) { try previous.remove(version: "15") }
                }
                try node.shell("chmod 700 pg_tblspc; chmod 300 ../fast")
                #expect(throws: SystemError.self) {
                    try Tablespace.contents(node.directory.file("fast"), version: "15")
                }
                try node.shell("chmod 000 ../fast")
                var hidden = node.postgres
                hidden.dataDirectory = node.directory.file("fast/PG_15_1")
                #expect(!DataDirectory.isAbsent(hidden))
                try node.shell("chmod 700 ../fast")
                try previous.remove(version: "15")
                #expect(try !previous.exists && Files.exists(node.directory.file("fast/PG_15_1")))
            }
        }
    }

    @Test(.requiresPostgres) func keptSettingsAndReleaseNotes() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let node = try Instance("a")
                let instance = node.postgres
                try Files.makeDirectory(instance.dataDirectory)
                #expect(
                    try PreservedAdoptedSettings(of: instance).values.isEmpty
                        && instance.releaseNotes().isEmpty)
                for name in [PreservedAdoptedSettings.fileName, "RELEASED"] {
                    try Files.makeDirectory(instance.data(name))
                }
                #expect(throws: SystemError.self) { try ManagedSettings(instance: instance).arguments }
                #expect(instance.hasReleaseNote)
                #expect(throws: SystemError.self) { try instance.releaseNotes() }
            }
        }
    }
}
