internal import FoundationEssentials

/// Encodes and decodes the JSON that is used for commands and for queries between agents. The encoder sorts
/// the keys, as the agent's HTTP endpoints do.
public enum JSON {
    public static func bytes(of value: some Encodable) throws -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return Array(try encoder.encode(value))
    }

    public static func text(of value: some Encodable) throws -> String {
        String(decoding: try bytes(of: value), as: UTF8.self)
    }

    /// Decodes `bytes` as a value of `type`. Returns nil if decoding fails, for example because a different
    /// release of Matriarch wrote the JSON.
    public static func read<Value: Decodable>(
        _ type: Value.Type = Value.self, from bytes: some Sequence<UInt8>
    )
        -> Value?
    {
        try? JSONDecoder().decode(type, from: Data(bytes))
    }
}
