import Backup
import Platform
import Postgres
import TestSupport
import Testing

@Suite struct RestoreDestinationTests {
    private let instance = PostgresInstance(
        dataDirectory: "/srv/pg/data", binDirectory: "", runtimeDirectory: "/run/pg", socketDirectory: "",
        port: 0, listenAddresses: "", clusterName: "", adminRole: "")

    /// The agent removes what it finds in most of these.
    @Test(arguments: [
        "/srv/pg", "/srv/pg/data/copy", "/run/pg/copy", "/srv/state/copy", "/srv/pg/data.previous",
        "/srv/pg/data.unfinished", "/srv/pg/data.verify", "/srv/pg/data.upgrade/copy",
        "/srv/pg/data.rehearsal",
    ])
    func aDirectoryOfTheClusterIsRefused(path: String) {
        #expect(throws: (any Error).self) {
            try RestoreDestination(path).checkApart(from: instance, and: ["/srv/state"])
        }
    }

    @Test(arguments: ["/srv/pg/data.restored", "/srv/pg/data2", "/srv/copy"])
    func anotherDirectoryIsTaken(path: String) throws {
        try RestoreDestination(path).checkApart(from: instance, and: ["/srv/state"])
    }

    /// A restore that is killed while it removes its temporary files leaves a finished copy, which may be in
    /// use.
    @Test func onlyACopyThatIsKnownToBeIncompleteMayBeReplaced() throws {
        let scratch = try TemporaryDirectory("restore")
        let work = scratch.path + "/matriarch.restoring"
        try Files.makeDirectory(work)
        try Files.replaceDurably(scratch.path + "/PG_VERSION", [])
        #expect(throws: (any Error).self) { try RestoreDestination(scratch.path).checkEmpty() }
        try Files.replaceDurably(work + "/copying", [])
        try RestoreDestination(scratch.path).checkEmpty()
    }
}
