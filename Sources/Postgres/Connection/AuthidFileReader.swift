internal import Platform

/// Reads the names of superusers directly from the data file of `pg_authid`. The agent uses this when it
/// knows no superuser to log in as, and so can't query the catalog.
///
/// The reader includes dead rows, and ignores changes that are only in the WAL. The names are therefore only
/// candidates, and only a successful login confirms a name.
package enum AuthidFileReader {
    /// The OID of pg_authid.
    private static let catalog = 1260
    private static let pageBytes = 8192
    /// The maximum number of pages to read. This is enough, because the superuser that `initdb` created is
    /// among the first rows.
    private static let mostPages = 128
    private static let mostNames = 4

    /// Returns the names of up to `mostNames` superusers that may log in. The result is empty if the files
    /// can't be read.
    package static func names(in instance: PostgresInstance) -> [String] {
        // `pg_filenode.map` gives the file number of `pg_authid`. It holds a magic number and a count,
        // followed by pairs of OID and file number (see PostgreSQL's relmapper.c).
        guard let map = try? Files.read(instance.data("global/pg_filenode.map"), at: 0, count: 512),
            let pair = stride(from: 8, to: map.count - 7, by: 8).first(where: { number(map, $0) == catalog }),
            let file = try? Files.read(
                instance.data("global/\(number(map, pair + 4))"), at: 0, count: mostPages * pageBytes)
        else { return [] }
        var names: [String] = []
        for start in stride(from: 0, through: file.count - pageBytes, by: pageBytes) {
            for name in superusers(on: Array(file[start..<start + pageBytes])) where !names.contains(name) {
                names.append(name)
            }
        }
        return Array(names.prefix(mostNames))
    }

    /// Returns the names of the roles on one page of `pg_authid` that are superusers and may log in.
    ///
    /// The page's line pointers extend from byte 24 to `pd_lower` (see PostgreSQL's bufpage.h). A row's data
    /// begins with the OID, a name of 64 bytes, and five Boolean flags. The first flag is `rolsuper` and the
    /// fifth is `rolcanlogin` (see pg_authid.h).
    private static func superusers(on page: [UInt8]) -> [String] {
        let end = min(number(page, 12) & 0xFFFF, pageBytes - 3)
        return stride(from: 24, to: end, by: 4).compactMap { place in
            let pointer = number(page, place)
            let (tuple, isInUse) = (pointer & 0x7FFF, (pointer >> 15) & 3 == 1)
            guard isInUse, tuple + 22 < pageBytes else { return nil }
            let name = tuple + Int(page[tuple + 22]) + 4
            guard name + 68 < pageBytes, page[name + 64] == 1, page[name + 68] == 1 else { return nil }
            return String(decoding: page[name..<name + 64].prefix { $0 != 0 }, as: UTF8.self)
        }
    }

    private static func number(_ bytes: [UInt8], _ offset: Int) -> Int {
        Int(littleEndianBytes: bytes[offset..<offset + 4])
    }
}
