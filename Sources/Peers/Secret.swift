import Glibc
import Platform

/// The shared secret with which agents prove that they belong to the cluster. It consists of 256 random bits,
/// which every node stores in a file.
///
/// Anyone who can read the file can join the cluster under any node name. That is why `load` checks the
/// file's mode and owner strictly.
public struct ClusterSecret: Equatable, Sendable {
    /// The first line of a secret file. The header lets `load` report an unrelated file as the wrong kind of
    /// file, instead of as a malformed secret.
    static let header = "# Matriarch cluster secret, version 1. The same on every node; mode 0600."
    static let headerStart = "# Matriarch cluster secret, version "
    static let byteCount = 32
    private static let maxFileBytes = 4096

    private let bytes: [UInt8]

    /// A public identifier that is derived from the secret and does not reveal it. The identifier is sent
    /// unencrypted in the TLS handshake, so that a listener can distinguish a wrong secret from a missing
    /// secret.
    public let keyIdentity: String

    /// The first eight characters of `keyIdentity`. An operator can compare them to see whether two nodes
    /// have the same secret.
    public var fingerprint: String { String(keyIdentity.prefix(8)) }

    init(bytes: [UInt8]) {
        self.bytes = bytes
        keyIdentity = bytes.derived(for: "matriarch key identity 1", count: 16).hexadecimal
    }

    /// Parses a secret from text. Returns nil unless the text consists of exactly 64 hexadecimal digits.
    public init?(hexadecimal text: String) {
        let digits = text.utf8.compactMap { Self.hexValue($0) }
        guard digits.count == text.utf8.count, digits.count == Self.byteCount * 2 else { return nil }
        self.init(bytes: stride(from: 0, to: digits.count, by: 2).map { digits[$0] << 4 | digits[$0 + 1] })
    }

    public static func random() -> ClusterSecret { ClusterSecret(bytes: SecureRandom.bytes(byteCount)) }

    /// The secret in hexadecimal, which is how the cluster document (the state that all agents share) stores
    /// it.
    public var hexadecimal: String { bytes.hexadecimal }

    /// The content of a secret file: the header line, followed by the secret in hexadecimal.
    public var fileContent: [UInt8] { Array("\(Self.header)\n\(hexadecimal)\n".utf8) }

    /// Reads the secret from the file at `path`.
    ///
    /// - Throws: A `SecretError` if the file is missing, is accessible to users other than the current user
    ///   and root, or does not contain a valid secret. The error says how to correct the problem.
    public static func load(_ path: String) throws(SecretError) -> ClusterSecret {
        let text: String
        do {
            let file = try system("open", path) { open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK) }
            defer { close(file) }
            try checkAccess(of: file, path)
            text = try read(file, path)
        } catch let error as SecretError {
            throw error
        } catch let error as SystemError {
            throw SecretError(
                path: path, problem: error.code == ENOENT ? .missing : .unreadable(error.reason))
        } catch {
            throw SecretError(path: path, problem: .unreadable("\(error)"))
        }
        return try parse(text, path)
    }

    /// Generates a new secret, and writes it to a file that must not exist yet. Creates the file's directory
    /// if necessary, and flushes the file to disk before returning.
    @discardableResult
    public static func create(_ path: String) throws(SecretError) -> ClusterSecret {
        let secret = random()
        let content = secret.fileContent
        do throws(SystemError) {
            let directory = Files.directory(of: path)
            if !Files.exists(directory) { try Files.makeDirectory(directory, mode: 0o755) }
            let flags = O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC
            let file = try system("open", path) { open(path, flags, mode_t(0o600)) }
            defer { close(file) }
            do throws(SystemError) {
                // Set the mode explicitly, because the umask may have removed permission bits.
                try system("fchmod", path) { fchmod(file, mode_t(0o600)) }
                let written = try system("write", path) { write(file, content, content.count) }
                guard written == content.count else {
                    throw SystemError(call: "write", code: ENOSPC, detail: path)
                }
                try system("fsync", path) { fsync(file) }
                try Files.syncDirectory(directory)
            } catch {
                unlink(path)
                throw error
            }
        } catch {
            throw SecretError(path: path, problem: .ofWriting(error))
        }
        return secret
    }

    /// Calls `body` with the TLS pre-shared key that is derived from the secret. The buffer is valid only
    /// during the call.
    func withTLSKey<Result>(_ body: (UnsafeBufferPointer<UInt8>) -> Result) -> Result {
        bytes.derived(for: "matriarch tls psk 1").withUnsafeBufferPointer(body)
    }

    /// The seed for the private key of the cluster's built-in certificate authority, derived from the secret.
    var authoritySeed: [UInt8] { bytes.derived(for: "matriarch authority 1") }

    // MARK: The file

    private static func checkAccess(of file: Int32, _ path: String) throws {
        var status = stat()
        try system("fstat", path) { fstat(file, &status) }
        guard status.st_mode & S_IFMT == S_IFREG else { throw SecretError(path: path, problem: .notAFile) }
        guard status.st_uid == geteuid() || status.st_uid == 0 else {
            throw SecretError(path: path, problem: .owner(status.st_uid, rightful: geteuid()))
        }
        guard status.st_mode & 0o077 == 0 else {
            throw SecretError(path: path, problem: .mode(status.st_mode & 0o7777))
        }
    }

    private static func read(_ file: Int32, _ path: String) throws -> String {
        var buffer = [UInt8](repeating: 0, count: maxFileBytes)
        var filled = 0
        while filled < buffer.count {
            let count = try system("read", path) {
                buffer.withUnsafeMutableBytes {
                    Glibc.read(file, $0.baseAddress.map { $0 + filled }, $0.count - filled)
                }
            }
            if count == 0 { break }
            filled += count
        }
        return String(decoding: buffer[..<filled], as: UTF8.self)
    }

    private static func parse(_ text: String, _ path: String) throws(SecretError) -> ClusterSecret {
        // Editors and pasting may add a byte order mark, and white space around a line.
        let lines = text.trimmingPrefix("\u{FEFF}").split(whereSeparator: \.isNewline)
            .map { $0.drop(while: \.isWhitespace) }.filter { !$0.isEmpty }
        guard let first = lines.first, first.hasPrefix(headerStart) else {
            throw SecretError(path: path, problem: .noHeader)
        }
        guard first.dropFirst(headerStart.count).hasPrefix("1.") else {
            throw SecretError(path: path, problem: .version(String(first)))
        }
        let digits: String = lines.dropFirst().joined().filter { !$0.isWhitespace }
        if let secret = ClusterSecret(hexadecimal: digits) { return secret }
        let isHexadecimal = digits.utf8.allSatisfy { hexValue($0) != nil }
        throw SecretError(path: path, problem: isHexadecimal ? .length(digits.utf8.count) : .notHexadecimal)
    }

    private static func hexValue(_ byte: UInt8) -> UInt8? {
        Character(Unicode.Scalar(byte)).hexDigitValue.map { UInt8($0) }
    }
}

/// An error that explains why the cluster secret's file cannot be read, used or created, and how to correct
/// the problem.
public struct SecretError: Error, Equatable, Sendable, CustomStringConvertible {
    public enum Problem: Equatable, Sendable {
        case missing, exists, notAFile, noHeader, notHexadecimal
        case unreadable(String)
        case unwritable(String)
        /// The current user is not allowed to create the file, or the file system is read-only.
        case notPermitted(String)
        case owner(UInt32, rightful: UInt32)
        case mode(UInt32)
        case version(String)
        /// The secret has the wrong length. The value is the number of hexadecimal digits that the file
        /// contains.
        case length(Int)

        static func ofWriting(_ error: SystemError) -> Problem {
            switch error.code {
            case EEXIST: .exists
            case EACCES, EPERM, EROFS: .notPermitted(error.reason)
            default: .unwritable(error.reason)
            }
        }
    }

    public let path: String
    public let problem: Problem

    public var description: String { "cluster secret \(path): \(explanation)" }

    private var explanation: String {
        switch problem {
        case .missing:
            "no such file; make one with `matriarch secret create`, or copy it from another node"
        case .exists:
            "the file already exists and was not changed; a cluster has one secret, the same on every node"
        case .notAFile: "this is not a regular file"
        case .noHeader:
            "the file must begin with the line \"\(ClusterSecret.header)\"; is this the right "
                + "file?"
        case .notHexadecimal: "the file must hold only hexadecimal digits after its first line"
        case .unreadable(let reason):
            "the file cannot be read: \(reason); it must be readable by the user "
                + "that runs the agent"
        case .notPermitted(let reason):
            "this user may not write the file: \(reason); run the command as root, "
                + "or choose another file with --output"
        case .unwritable(let reason): "the file cannot be written: \(reason)"
        case .owner(let owner, let rightful):
            "the file belongs to user \(owner), but must belong to root or to user \(rightful), who runs "
                + "this program"
        case .mode(let mode):
            "the file has mode 0\(String(mode, radix: 8)); group and others must have no access: chmod 0600"
        case .version(let line): "the file begins with \"\(line)\", but this agent reads only version 1"
        case .length(let digits):
            "the file contains \(digits) hexadecimal digits, but a valid secret has "
                + "\(ClusterSecret.byteCount * 2)"
        }
    }
}
