/// The reason why a file can't be read as text.
public struct UnreadableText: Error, Equatable, CustomStringConvertible {
    /// The number of the first line that can't be read.
    public let line: Int
    /// What is wrong with that line, and what to do about it. It completes a sentence about the line or its
    /// content, and never contains that content, which may be secret.
    public let reason: String

    public var description: String { "line \(line) \(reason)" }
}

extension String {
    /// Decodes a file that a user has written. The file must be UTF-8. A byte order mark is dropped, and each
    /// CRLF becomes LF.
    ///
    /// Invalid bytes are refused and not replaced, because a replaced character in a path would silently
    /// select another directory. A carriage return inside a line is refused, because a comment would
    /// otherwise swallow what an editor shows as the next line.
    public init(savedFile bytes: [UInt8]) throws(UnreadableText) {
        let (carriageReturn, lineFeed) = (UInt8(ascii: "\r"), UInt8(ascii: "\n"))
        let body = bytes.dropFirst(bytes.starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0)
        var lines: [String] = []
        for var line in body.split(separator: lineFeed, omittingEmptySubsequences: false) {
            while line.last == carriageReturn { line.removeLast() }
            guard let text = String(validating: line, as: UTF8.self), !line.contains(0) else {
                throw UnreadableText(
                    line: lines.count + 1, reason: "is not UTF-8 text: save the file as UTF-8")
            }
            guard !line.contains(carriageReturn) else {
                throw UnreadableText(
                    line: lines.count + 1,
                    reason:
                        "contains a carriage return: save the file with LF or CRLF at the end of each line")
            }
            lines.append(text)
        }
        self = lines.joined(separator: "\n")
    }
}
