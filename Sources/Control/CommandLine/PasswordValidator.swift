internal import Config

/// Reads and validates a password that a user supplies, for example to `matriarch password rotate`. A valid
/// password can be stored in libpq's service file and password file, and read back unchanged.
public enum PasswordValidator {
    /// The maximum length of a password, in bytes. The password must fit on one line of libpq's service file,
    /// where a line may have at most 1023 bytes.
    public static let mostBytes = 512

    /// An error that says why a password is invalid. The description completes a sentence that begins with
    /// "the password", and never contains the password itself.
    public struct InvalidPasswordError: Error, Equatable, CustomStringConvertible {
        public let description: String
    }

    /// Returns the password that a file's `content` holds, or throws if the password is invalid. A byte order
    /// mark, and the white space around the password, are removed, because editors and pasting may add them.
    ///
    /// - Parameter ignoresLaterLines: whether lines may follow the password.
    public static func read(_ content: [UInt8], ignoresLaterLines: Bool = false)
        throws(InvalidPasswordError) -> String
    {
        var text: String
        do { text = try String(savedFile: content).trimmed } catch {
            throw InvalidPasswordError(description: error.reason)
        }
        if ignoresLaterLines { text = text.prefix { !$0.isNewline }.trimmed }
        if let problem = problem(with: text) { throw InvalidPasswordError(description: problem) }
        return text
    }

    /// Returns the reason why `password` is invalid, or nil if it is valid. `reader` is the name of the
    /// program that will read the password, for use in the message.
    public static func problem(with password: String, for reader: String = "libpq") -> String? {
        let scalars = password.unicodeScalars
        guard let first = scalars.first, let last = scalars.last else {
            return "is empty: the file must contain exactly one line of text"
        }
        if password.utf8.count > mostBytes { return "is too long: the limit is \(mostBytes) bytes" }
        if scalars.contains(where: { Character($0).isNewline }) {
            return "has several lines: the file must contain exactly one line"
        }
        if scalars.contains(where: { $0.properties.generalCategory == .control }) {
            return "contains a control character, such as a tab: use only printable UTF-8 characters"
        }
        if first.properties.isWhitespace || last.properties.isWhitespace {
            return "begins or ends with a space, which \(reader) may drop: remove the space"
        }
        return nil
    }
}
