extension [UInt8] {
    /// Some editors mark a file as UTF-8 with three bytes at its beginning.
    public var withoutByteOrderMark: ArraySlice<UInt8> {
        dropFirst(starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0)
    }
}

extension ArraySlice<UInt8> {
    /// With LF in place of CRLF, and of CR alone.
    public var withUnixLineEnds: [UInt8] {
        let (carriage, feed) = (UInt8(ascii: "\r"), UInt8(ascii: "\n"))
        return indices.compactMap { index in
            guard self[index] == carriage else { return self[index] }
            return index + 1 < endIndex && self[index + 1] == feed ? nil : feed
        }
    }
}
