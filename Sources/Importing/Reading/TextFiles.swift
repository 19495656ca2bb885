internal import Config

/// Reads text files in the encodings that editors commonly use: UTF-8, and UTF-16 with a byte order mark.
/// Invalid bytes are decoded as U+FFFD. That character is harmless in a comment, and the import rejects any
/// setting whose value contains it.
extension ConfigurationFileAccess {
    /// Returns the text of the file at `path`, or nil if the file does not exist.
    func textIfThere(_ path: String) throws(ImportError) -> String? {
        switch bytes(path) {
        case .failure(.missing): return nil
        case .failure(.unreadable(let reason)): throw ImportError(path, "this file cannot be read: \(reason)")
        case .success(let bytes):
            let text = Self.decoded(bytes)
            guard !text.utf8.contains(0) else {
                throw ImportError(
                    path, "this is not a text file, because it contains NUL bytes: save it as UTF-8")
            }
            // Old Mac editors end each line with only a carriage return.
            return text.utf8.contains(UInt8(ascii: "\n")) ? text : text.replacing("\r", with: "\n")
        }
    }

    func text(_ path: String) throws(ImportError) -> String {
        guard let text = try textIfThere(path) else { throw ImportError(path, "there is no such file") }
        return text
    }

    private static func decoded(_ bytes: [UInt8]) -> String {
        guard bytes.starts(with: [0xFF, 0xFE]) || bytes.starts(with: [0xFE, 0xFF]) else {
            return String(decoding: bytes.withoutByteOrderMark, as: UTF8.self)
        }
        let high = bytes[0] == 0xFE ? 0 : 1
        let units = stride(from: 2, to: bytes.count - 1, by: 2).map {
            UInt16(bytes[$0 + high]) << 8 | UInt16(bytes[$0 + 1 - high])
        }
        return String(decoding: units, as: UTF16.self)
    }
}
