internal import Platform

/// Reads the names of superusers from the file of pg_authid, where no session can be had without one.
///
/// Dead rows are read too, and WAL is not: these are names to try, and only a login proves one.
package enum StoredSuperusers {
    /// The OID of pg_authid.
    private static let catalog = 1260
    private static let pageBytes = 8192
    /// The superuser that initdb made is among the first rows.
    private static let mostPages = 128
    private static let mostNames = 4

    /// Empty when the files can't be read.
    package static func names(in instance: PostgresInstance) -> [String] {
        // relmapper.c: a magic number and a count, then pairs of OID and file number.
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

    /// bufpage.h: line pointers lie from byte 24 to `pd_lower`. pg_authid.h: a row begins with the OID, 64
    /// bytes of name, and five flags of which `rolsuper` is the first and `rolcanlogin` the last.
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
