internal import FoundationEssentials

/// The JSON of commands and of the agents' questions: as the HTTP endpoints write it, with sorted keys.
public enum JSON {
    public static func bytes(of value: some Encodable) throws -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return Array(try encoder.encode(value))
    }

    public static func text(of value: some Encodable) throws -> String {
        String(decoding: try bytes(of: value), as: UTF8.self)
    }

    /// Nil for what can't be read as that type, which another release may have written.
    public static func read<Value: Decodable>(
        _ type: Value.Type = Value.self, from bytes: some Sequence<UInt8>
    )
        -> Value?
    {
        try? JSONDecoder().decode(type, from: Data(bytes))
    }
}
