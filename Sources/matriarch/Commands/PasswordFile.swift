import Control
import Glibc
import Platform
import Supervision

/// Reads the password from the file that `--password-file` names, or from stdin if the name is `-`.
enum PasswordFile {
    /// An error that says why the password file cannot be read, or why its password is invalid.
    struct PasswordFileError: Error, CustomStringConvertible { let description: String }

    /// The maximum number of bytes to read. The limit is far above the longest valid password, so that an
    /// overlong password gets the specific error message of `PasswordValidator` instead of a read error.
    private static let limit = 64 << 10

    static func read(_ path: String) throws(PasswordFileError) -> String {
        try read(path, ignoresLaterLines: false)
    }

    static func read(_ path: String, ignoresLaterLines: Bool) throws(PasswordFileError) -> String {
        do {
            return try PasswordValidator.read(
                path == "-" ? try readInput() : try Files.readAll(path, limit: limit),
                ignoresLaterLines: ignoresLaterLines)
        } catch {
            let problem =
                error is PasswordValidator.InvalidPasswordError ? "the password \(error)" : "\(error)"
            throw PasswordFileError(description: "--password-file \(path): \(problem)")
        }
    }

    /// Reads stdin directly from its file descriptor, because /dev/stdin cannot be opened after a switch to
    /// another user.
    private static func readInput() throws(SystemError) -> [UInt8] {
        var (content, piece) = ([UInt8](), [UInt8](repeating: 0, count: 4096))
        while content.count <= limit {
            let count = try system("read", "stdin") { Glibc.read(STDIN_FILENO, &piece, piece.count) }
            if count == 0 { break }
            content += piece[..<count]
        }
        return content
    }
}
