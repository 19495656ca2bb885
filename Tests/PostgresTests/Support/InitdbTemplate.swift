import Glibc
import Lab
import Platform
import TestSupport

/// What the order `initialize` leaves in a data directory, made once for each build of the tests and then
/// copied: initdb takes most of the time of a short test. Tests of that order itself do not come here.
enum InitdbTemplate {
    private static let room = "\(SourceTree.root)/.build/initdb-template-\(ChosenPostgres.major)"

    /// Makes the place for it, while the process may still write in `.build`.
    static func prepare() throws { try Machine().makeDirectory(room) }

    /// Fills a data directory from the template, or by `initialize` when there is none yet.
    static func fill(_ data: String, orElse initialize: () throws -> Void) throws {
        let lock = try system("open") { open(room + "/lock", O_RDWR | O_CREAT | O_CLOEXEC, 0o600) }
        defer { close(lock) }
        try system("lockf") { lockf(lock, F_LOCK, 0) }
        let (template, stampFile) = (room + "/data", room + "/stamp")
        let programs = [Lab.Programs.ownPath, ChosenPostgres.bin + "/postgres"]
        let stamp = try Tool.run(["stat", "--dereference", "--format=%i %y"] + programs)
        if Files.exists(stampFile), try Files.readText(stampFile) == stamp {
            try Tool.run(["cp", "-a", template, data])
            return
        }
        try Tool.run(["rm", "-rf", stampFile, template])
        try initialize()
        try Tool.run(["cp", "-a", data, template])
        try SourceTree.write(stamp, to: stampFile)
    }
}
