extension [UInt8] {
    /// Some editors mark a file as UTF-8 with three bytes at its beginning.
    public var withoutByteOrderMark: ArraySlice<UInt8> {
        dropFirst(starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0)
    }
}
