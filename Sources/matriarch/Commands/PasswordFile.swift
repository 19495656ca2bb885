import Control
import Glibc
import Platform
import Supervision

/// The value of `--password-file`.
enum PasswordFile {
    struct Unreadable: Error, CustomStringConvertible { let description: String }

    /// More than any password with its line ends, so that a long one is refused in its own words.
    private static let limit = 64 << 10

    static func read(_ path: String) throws(Unreadable) -> String {
        do {
            return try PasswordText.read(
                path == "-" ? try readInput() : try Files.readAll(path, limit: limit))
        } catch {
            let problem = error is PasswordText.Problem ? "the password \(error)" : "\(error)"
            throw Unreadable(description: "--password-file \(path): \(problem)")
        }
    }

    /// Reads the descriptor itself, since /dev/stdin can't be opened after a change of user.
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
