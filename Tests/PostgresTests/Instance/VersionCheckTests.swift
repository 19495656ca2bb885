import Glibc
import TestSupport
import Testing

@testable import Postgres

@Suite struct VersionCheckTests {
    private func instance(saying version: String, in room: TemporaryDirectory) throws -> PostgresInstance {
        let program = try room.write("#!/bin/sh\necho 'postgres (PostgreSQL) \(version)'\n", to: "postgres")
        try #require(chmod(program, 0o755) == 0)
        return PostgresInstance(
            dataDirectory: room.file("data"), binDirectory: room.path, runtimeDirectory: room.path,
            socketDirectory: room.path, port: 5433, listenAddresses: "", clusterName: "main",
            adminRole: "admin")
    }

    @Test(arguments: ["20.1", "20beta2"]) func aNewerVersionNeedsTheSetting(_ version: String) throws {
        let room = try TemporaryDirectory("newer")
        var instance = try instance(saying: version, in: room)
        #expect { try instance.checkVersion() } throws: { "\($0)".contains("allow_newer_postgres = on") }
        instance.allowsNewerVersion = true
        #expect(try instance.checkVersion() == 20)
        withExtendedLifetime(room) {}
    }

    @Test func noSettingAdmitsAnOlderVersion() throws {
        let room = try TemporaryDirectory("older")
        var instance = try instance(saying: "13.20", in: room)
        instance.allowsNewerVersion = true
        #expect { try instance.checkVersion() } throws: {
            "\($0)".hasSuffix("13: only versions 14 to 19 can be used")
        }
        withExtendedLifetime(room) {}
    }
}
