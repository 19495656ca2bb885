extension StringProtocol {
    /// Replaces each occurrence of one scalar. The standard library's `replacing` compares characters, so it
    /// misses a quote before an accent, and a line feed after a carriage return.
    public func replacing(scalar old: Unicode.Scalar, with new: String) -> String {
        unicodeScalars.reduce(into: "") { text, scalar in
            if scalar == old { text += new } else { text.unicodeScalars.append(scalar) }
        }
    }

    /// The text as one word of a shell, in single quotes.
    public var shellQuoted: String { "'" + replacing(scalar: "'", with: "'\\''") + "'" }

    /// The text as one word of a command that an operator is to type: quoted only if it must be.
    public var shellWord: String {
        let isPlain = allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "/._-".contains($0)) }
        return isPlain && !isEmpty ? String(self) : shellQuoted
    }
}

extension Sequence<UInt8> {
    /// Two lower-case digits for each byte.
    public var hexadecimal: String {
        map { String($0 >> 4, radix: 16) + String($0 & 15, radix: 16) }.joined()
    }
}

/// Cuts a program's output, which comes in pieces, into lines.
public struct LineSplitter {
    private static let longestLine = 1 << 16
    private var pending: [UInt8] = []

    public init() {}

    /// The lines that this piece completes.
    public mutating func lines(after piece: ArraySlice<UInt8>) -> [String] {
        let lines = (pending + piece).split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        pending = Array((lines.last ?? []).prefix(Self.longestLine))
        return lines.dropLast().map { String(decoding: $0, as: UTF8.self) }
    }
}
