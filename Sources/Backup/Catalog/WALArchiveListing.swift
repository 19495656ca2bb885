internal import Postgres
internal import Supervision

/// The names of the files in a WAL archive. Consecutive segments are stored as ranges, so that even a million
/// segments take very little memory.
struct WALArchiveListing {
    /// A range of consecutive WAL segments whose names differ only in the last eight hexadecimal digits
    /// (`low`).
    private struct ConsecutiveSegments {
        let timeline: Timeline
        let high: UInt64
        var low: Range<UInt64>
    }

    private var runs: [ConsecutiveSegments] = []
    private(set) var histories: Set<Timeline> = []

    /// The timelines that have at least one segment in the archive.
    var timelines: Set<Timeline> { Set(runs.map(\.timeline)) }

    /// Adds one line of the output of `pgbackrest repo-ls --recurse`, such as
    /// `0000000100000000/000000010000000000000002-CHECKSUM.zst` or `00000002.history`. Directories, partial
    /// segments, backup labels and temporary files are ignored.
    mutating func add(_ line: String) {
        let bytes = Array(line.utf8)
        guard bytes.count >= 82 else {
            if let timeline = WALNames.timeline(ofHistory: line) { histories.insert(timeline) }
            return
        }
        guard bytes[16] == UInt8(ascii: "/"), bytes[41] == UInt8(ascii: "-"), !line.hasSuffix(".tmp"),
            let timeline = Self.number(bytes, at: 17), let high = Self.number(bytes, at: 25),
            let low = Self.number(bytes, at: 33)
        else { return }
        if let last = runs.last, last.timeline == timeline, last.high == high, last.low.upperBound == low {
            runs[runs.count - 1].low = last.low.lowerBound..<low + 1
        } else {
            runs.append(ConsecutiveSegments(timeline: Timeline(timeline), high: high, low: low..<low + 1))
        }
    }

    private static func number(_ bytes: [UInt8], at offset: Int) -> UInt64? {
        var (value, index) = (UInt64(0), offset)
        while index < offset + 8 {
            let byte = bytes[index]
            guard (byte >= 48 && byte <= 57) || (byte >= 65 && byte <= 70) else { return nil }
            value = value << 4 | UInt64(byte <= 57 ? byte - 48 : byte - 55)
            index += 1
        }
        return value
    }

    /// Returns the ranges of archived segment numbers for each timeline, in ascending order. Ranges may be
    /// adjacent or overlap.
    func segments(ofBytes segmentBytes: UInt64) -> [Timeline: [Range<UInt64>]] {
        let perHigh = (1 << 32) / segmentBytes
        return Dictionary(grouping: runs, by: \.timeline).mapValues { runs in
            runs.map { $0.high * perHigh + $0.low.lowerBound..<$0.high * perHigh + $0.low.upperBound }
                .sorted { $0.lowerBound < $1.lowerBound }
        }
    }

    /// Returns the values of `wal_segment_size` that are consistent with the segment names, because
    /// pgBackRest does not record that setting. Only one value remains, unless every backup began in the
    /// first segment of a 4 GB block of WAL.
    func possibleSegmentBytes(_ samples: [(segment: String, lsn: LSN)]) -> [UInt64] {
        let sizes = (20...30).map { UInt64(1) << $0 }.filter { size in
            samples.allSatisfy {
                WALNames.segment($0.segment, segmentBytes: size)?.number == $0.lsn.bytes / size
            }
        }
        guard sizes.count > 1 else { return sizes }
        let lows = runs.map(\.low.upperBound).max() ?? 0
        let fitting = sizes.filter { lows <= (1 << 32) / $0 }
        // A 4 GB block of WAL has 4 GB / size segments. If the WAL continued into the next block, the highest
        // segment number seen is the last of its block. Only the largest fitting size agrees with that.
        return Set(runs.map(\.high)).count > 1 ? fitting.suffix(1) : fitting
    }
}
