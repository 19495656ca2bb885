import TestSupport
import Testing

@testable import Control

@Suite struct LocalMachineTests {
    @Test func aNewerClientAloneIsNoServer() throws {
        let root = try TemporaryDirectory("postgresql")
        try root.write("", to: "lib/postgresql/15/bin/postgres")
        try root.write("", to: "lib/postgresql/17/bin/psql")
        try root.write("", to: "pgsql-16/bin/postgres")
        try root.write("", to: "pgsql-18/bin/psql")
        #expect(
            LocalMachine.servers(in: root.path) == ["lib/postgresql/15/bin", "pgsql-16/bin"].map(root.file))
    }
}
