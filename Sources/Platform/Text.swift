/// Helpers for escaping and quoting text.
extension StringProtocol {
    /// Replaces every occurrence of a Unicode scalar. The standard library's `replacing` is unsafe for
    /// escaping, because it compares whole characters. It misses a quote that is followed by a combining
    /// accent, and a line feed that follows a carriage return.
    public func replacing(scalar old: Unicode.Scalar, with new: String) -> String {
        unicodeScalars.reduce(into: "") { text, scalar in
            if scalar == old { text += new } else { text.unicodeScalars.append(scalar) }
        }
    }

    /// The text in single quotes, escaped so that a shell reads it as one argument.
    public var shellQuoted: String { "'" + replacing(scalar: "'", with: "'\\''") + "'" }

    /// The text as one shell argument, quoted only if necessary. Use this form in commands that are shown to
    /// an operator.
    public var shellWord: String {
        let isPlain = allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "/._-".contains($0)) }
        return isPlain && !isEmpty ? String(self) : shellQuoted
    }
}

extension Sequence<UInt8> {
    /// The bytes as text, with two lowercase hexadecimal digits for each byte.
    public var hexadecimal: String {
        map { String($0 >> 4, radix: 16) + String($0 & 15, radix: 16) }.joined()
    }
}

/// Splits a program's output into lines, as the output arrives in chunks of arbitrary size.
public struct LineSplitter {
    private static let longestLine = 1 << 16
    private var pending: [UInt8] = []

    public init() {}

    /// Adds a chunk of output, and returns the lines that the chunk completes. An unfinished last line is
    /// kept for the next call.
    public mutating func lines(after piece: ArraySlice<UInt8>) -> [String] {
        let lines = (pending + piece).split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        pending = Array((lines.last ?? []).prefix(Self.longestLine))
        return lines.dropLast().map { String(decoding: $0, as: UTF8.self) }
    }
}
