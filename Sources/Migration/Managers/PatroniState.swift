internal import FoundationEssentials
internal import Platform
internal import Postgres

/// The contents of patroni.dynamic.json, Patroni's local copy of its cluster's dynamic configuration. Patroni
/// writes this file into the data directory after each HA loop in which the configuration changed.
struct PatroniState {
    static let fileName = "patroni.dynamic.json"

    let isPaused: Bool
    let permanentSlots: Set<String>
    /// The names of Patroni's files in the data directory: the original postgresql.conf that Patroni renamed,
    /// its backup copies of configuration files, and finally patroni.dynamic.json.
    let files: [String]
    private let usesSlots: Bool
    private let ignoredSlots: [Configuration.IgnoredSlotPattern]

    /// The fields of patroni.dynamic.json that the adoption needs.
    private struct Configuration: Decodable {
        /// One entry of Patroni's `ignore_slots`, which describes replication slots that Patroni leaves
        /// alone.
        struct IgnoredSlotPattern: Decodable { var name, type, database, plugin: String? }
        /// The `postgresql` section of the configuration.
        struct Server: Decodable {
            var usesSlots: PatroniBoolean?

            enum CodingKeys: String, CodingKey { case usesSlots = "use_slots" }
        }
        /// A JSON value of any type, whose contents are ignored.
        struct IgnoredJSONValue: Decodable {
            init(from decoder: any Decoder) {}
        }

        var pause: PatroniBoolean?
        var postgresql: Server?
        var slots: [String: IgnoredJSONValue?]?
        var ignoredSlots: [IgnoredSlotPattern]?

        enum CodingKeys: String, CodingKey {
            case pause, postgresql, slots
            case ignoredSlots = "ignore_slots"
        }
    }

    /// A Boolean in Patroni's configuration. Besides JSON's true and false, Patroni accepts Postgres'
    /// spellings, such as "on", "yes" and 1.
    private struct PatroniBoolean: Decodable {
        let isOn: Bool

        init(from decoder: any Decoder) throws {
            let value = try decoder.singleValueContainer()
            let word =
                try (try? value.decode(Bool.self)).map(String.init)
                ?? (try? value.decode(Int.self)).map(String.init) ?? value.decode(String.self)
            isOn = ["on", "true", "yes", "1"].contains(word.lowercased())
        }
    }

    /// Reads patroni.dynamic.json from the data directory of `old`. Returns nil if the file does not exist.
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

    /// Returns whether `slot` may be one that Patroni created for a member. This is decided by elimination:
    /// unless it is paused, Patroni drops every unused slot that is not a member's slot, a permanent slot or
    /// an ignored slot.
    func mayBeOfMember(_ slot: SlotState) -> Bool {
        let isIgnored = ignoredSlots.contains { pattern in
            (pattern.name ?? slot.name) == slot.name && pattern.type != "logical" && pattern.database == nil
                && pattern.plugin == nil
        }
        return usesSlots && !slot.isLogical && !isIgnored && !slot.name.hasPrefix("matriarch_")
    }

    /// Returns the name of the replication slot that Patroni creates for the member `name`. A Patroni member
    /// uses its own name as its `application_name` when it streams.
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
