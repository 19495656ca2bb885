/// Normalizes text files that were saved by different editors and operating systems.
extension [UInt8] {
    /// The bytes without the UTF-8 byte order mark, three bytes that some editors put at the start of a file.
    public var withoutByteOrderMark: ArraySlice<UInt8> {
        dropFirst(starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0)
    }
}

extension ArraySlice<UInt8> {
    /// The bytes with Unix line endings: each CRLF, and each CR on its own, is replaced with LF.
    public var withUnixLineEnds: [UInt8] {
        let (carriage, feed) = (UInt8(ascii: "\r"), UInt8(ascii: "\n"))
        return indices.compactMap { index in
            guard self[index] == carriage else { return self[index] }
            return index + 1 < endIndex && self[index + 1] == feed ? nil : feed
        }
    }
}
