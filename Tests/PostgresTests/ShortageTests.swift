import Supervision
import Testing

@testable import Postgres

@Suite struct ShortageTests {
    @Test(arguments: [
        ("53000", "could not open file \"base/5/1259\": Too many open files", Shortage.Resource.descriptors),
        ("53000", "konnte Datei »global/1262« nicht öffnen: Zu viele offene Dateien", .descriptors),
        ("XX000", "could not read blocks in file \"base/5/2601\": Cannot allocate memory", .memory),
        ("58P01", "could not load library \"x.so\": x.so: failed to map segment from shared object", .memory),
        ("53200", "out of shared memory", .sharedMemory),
        ("53100", "could not resize shared memory segment: No space left on device", .sharedMemory),
    ])
    func aShortageIsNoDamage(code: String, message: String, resource: Shortage.Resource) {
        let error = PostgresError(.server(SQLState(code)), "connecting", message)
        #expect(error.shortage == resource && !error.isDamage && error.isTransient)
    }

    @Test func aMissingFileIsNoShortage() {
        let message = "could not open file \"base/5/1259\": No such file or directory"
        let error = PostgresError(.server(SQLState("58P01")), "connecting", message)
        #expect(error.shortage == nil && error.isDamage)
    }
}
