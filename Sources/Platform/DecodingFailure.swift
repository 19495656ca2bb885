/// Explains in words why a JSON text could not be decoded. Swift's own description is a dump of its types.
public enum DecodingFailure {
    /// Says where the text is wrong, and how. It never quotes a value, because the text may hold passwords.
    public static func explanation(of error: any Error) -> String {
        guard let error = error as? DecodingError else { return "\(error)" }
        return switch error {
        case .keyNotFound(let key, let context): "\(field(context.codingPath + [key])) is missing"
        case .typeMismatch(_, let context): "\(field(context.codingPath)) has the wrong type"
        case .valueNotFound(_, let context): "\(field(context.codingPath)) is null"
        case .dataCorrupted(let context) where context.codingPath.isEmpty: "the text is not valid JSON"
        case .dataCorrupted(let context): "\(field(context.codingPath)) has an invalid value"
        @unknown default: "the JSON does not have the expected form"
        }
    }

    private static func field(_ path: [any CodingKey]) -> String {
        let names = path.map { $0.intValue.map(String.init) ?? $0.stringValue }
        return names.isEmpty ? "the JSON value" : "the field \(names.joined(separator: "."))"
    }
}
