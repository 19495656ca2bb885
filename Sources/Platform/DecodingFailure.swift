/// Turns a JSON decoding error into a readable message. Swift's own description of such an error is a dump of
/// internal types.
public enum DecodingFailure {
    /// Returns a message that says which JSON field is wrong, and in what way. The message never quotes a
    /// value, because the JSON may contain passwords.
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
