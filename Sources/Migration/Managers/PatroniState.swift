internal import FoundationEssentials
internal import Platform
internal import Postgres

/// Patroni's copy of its cluster's dynamic configuration, which it writes into the data directory after each
/// round that changed it.
struct PatroniState {
    static let fileName = "patroni.dynamic.json"

    let isPaused: Bool
    let permanentSlots: Set<String>
    /// The postgresql.conf that Patroni renamed, the copies that it makes of settings files, and this file
    /// last.
    let files: [String]
    private let usesSlots: Bool
    private let ignoredSlots: [Configuration.Pattern]

    private struct Configuration: Decodable {
        struct Pattern: Decodable { var name, type, database, plugin: String? }
        struct Server: Decodable {
            var usesSlots: Flag?

            enum CodingKeys: String, CodingKey { case usesSlots = "use_slots" }
        }
        struct Anything: Decodable {
            init(from decoder: any Decoder) {}
        }

        var pause: Flag?
        var postgresql: Server?
        var slots: [String: Anything?]?
        var ignoredSlots: [Pattern]?

        enum CodingKeys: String, CodingKey {
            case pause, postgresql, slots
            case ignoredSlots = "ignore_slots"
        }
    }

    /// Patroni takes the words of Postgres for a boolean too.
    private struct Flag: Decodable {
        let isOn: Bool

        init(from decoder: any Decoder) throws {
            let value = try decoder.singleValueContainer()
            let word =
                try (try? value.decode(Bool.self)).map(String.init)
                ?? (try? value.decode(Int.self)).map(String.init) ?? value.decode(String.self)
            isOn = ["on", "true", "yes", "1"].contains(word.lowercased())
        }
    }

    /// - Returns: nil when there is no such file.
    init?(_ old: PostgresInstance) throws {
        let path = old.data(Self.fileName)
        guard Files.exists(path) else { return nil }
        let bytes = try Files.readAll(path, limit: 16 << 20)
        guard let read = try? JSONDecoder().decode(Configuration.self, from: Data(bytes)) else {
            throw PostgresError.refused(
                "reading \(path)",
                "the file is not in Patroni's format. If no Patroni runs on any machine, remove the file"
            )
        }
        isPaused = read.pause?.isOn ?? false
        usesSlots = read.postgresql?.usesSlots?.isOn ?? true
        permanentSlots = Set((read.slots ?? [:]).keys)
        ignoredSlots = read.ignoredSlots ?? []
        let copies = ["postgresql.conf", "postgresql.base.conf", "pg_hba.conf", "pg_ident.conf"]
        let others = ["postgresql.base.conf"] + copies.map { $0 + ".backup" }
        files = others.filter { Files.exists(old.data($0)) } + [Self.fileName]
    }

    /// Unless it is paused, Patroni drops every unused slot that is not a member's, permanent or ignored.
    func mayBeOfMember(_ slot: SlotState) -> Bool {
        let isIgnored = ignoredSlots.contains { pattern in
            (pattern.name ?? slot.name) == slot.name && pattern.type != "logical" && pattern.database == nil
                && pattern.plugin == nil
        }
        return usesSlots && !slot.isLogical && !isIgnored && !slot.name.hasPrefix("matriarch_")
    }

    /// The slot that Patroni keeps for a member, which streams under its own name.
    static func slotName(ofMember name: String) -> String {
        let parts = name.lowercased().unicodeScalars.map { scalar -> String in
            if "-.".unicodeScalars.contains(scalar) { return "_" }
            if scalar == "_" || ("a"..."z").contains(scalar) || ("0"..."9").contains(scalar) {
                return String(scalar)
            }
            let number = String(scalar.value)
            return "u" + String(repeating: "0", count: max(0, 4 - number.count)) + number
        }
        return String(parts.joined().prefix(63))
    }
}
