/// The JSON fields that a newer release has added to the cluster document (the replicated cluster state), and
/// that this release does not know. They are kept and encoded again. Otherwise a Raft leader that is not
/// upgraded yet would drop them for the whole cluster.
struct UnknownFields: Hashable, Sendable {
    private struct Field: Hashable, Sendable {
        var name: String
        var value: JSONValue
    }

    /// The unknown fields, sorted by name.
    private var fields: [Field] = []

    init() {}

    init(in decoder: any Decoder, besides isKnown: (String) -> Bool) throws {
        let container = try decoder.container(keyedBy: FieldName.self)
        for name in container.allKeys where !isKnown(name.stringValue) {
            let value = try container.decode(JSONValue.self, forKey: name)
            fields.append(Field(name: name.stringValue, value: value))
        }
        fields.sort { $0.name < $1.name }
    }

    /// Encodes the unknown fields into the same JSON object that already holds the known fields.
    func encode(to encoder: any Encoder) throws {
        if fields.isEmpty { return }
        var container = encoder.container(keyedBy: FieldName.self)
        for field in fields { try container.encode(field.value, forKey: FieldName(stringValue: field.name)) }
    }
}

private struct FieldName: CodingKey {
    let stringValue: String
    var intValue: Int? { nil }

    init(stringValue: String) { self.stringValue = stringValue }
    init?(intValue: Int) { return nil }
}

/// A JSON value of any type, which can be decoded and encoded again without knowing its schema.
private enum JSONValue: Hashable, Codable, Sendable {
    case null
    case flag(Bool)
    case integer(Int64)
    case large(UInt64)
    case number(Double)
    case text(String)
    case list([JSONValue])
    case fields([String: JSONValue])

    init(from decoder: any Decoder) throws {
        let value = try decoder.singleValueContainer()
        if value.decodeNil() {
            self = .null
        } else if let flag = try? value.decode(Bool.self) {
            self = .flag(flag)
        } else if let integer = try? value.decode(Int64.self) {
            self = .integer(integer)
        } else if let large = try? value.decode(UInt64.self) {
            self = .large(large)
        } else if let number = try? value.decode(Double.self) {
            self = .number(number)
        } else if let text = try? value.decode(String.self) {
            self = .text(text)
        } else if let list = try? value.decode([JSONValue].self) {
            self = .list(list)
        } else {
            self = .fields(try value.decode([String: JSONValue].self))
        }
    }

    func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        switch self {
        case .null: try container.encodeNil()
        case .flag(let flag): try container.encode(flag)
        case .integer(let integer): try container.encode(integer)
        case .large(let large): try container.encode(large)
        case .number(let number): try container.encode(number)
        case .text(let text): try container.encode(text)
        case .list(let list): try container.encode(list)
        case .fields(let fields): try container.encode(fields)
        }
    }
}
