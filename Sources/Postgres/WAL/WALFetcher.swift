internal import Consensus
internal import Platform
internal import Supervision

/// Copies whole WAL segment files into a local WAL directory. It reads them from other members with
/// `pg_read_binary_file`, as pg_rewind does, and falls back to the backup repositories.
struct WALFetcher {
    let instance: PostgresInstance
    let wal: WALDirectory
    /// The members to fetch from, in the order in which they are tried. The primary is first.
    let sources: [Upstream]
    var repositories: [BackupPolicy] = []
    let systemIdentifier: UInt64
    let segmentBytes: UInt64
    var cancellation = Cancellation()
    var renewal = RenewableCredentials()
    /// The open session to each member. Sessions are reused, because a login with TLS and SCRAM takes longer
    /// than fetching a segment.
    private let sessions = Sessions()

    private final class Sessions { var kept: [MemberID: Connection] = [:] }

    /// The maximum number of missing segments that one rewind may fetch. If more are missing, a clone is
    /// faster.
    static let limit = 256
    private static let pieceBytes: UInt64 = 1 << 20
    private static let headerBytes = 40
    private static let timeout = Duration.seconds(30)

    /// Fetches the segments `names` in order. The sources are tried one after another, until one of them
    /// supplies all segments or at least the first `least`.
    ///
    /// - Parameter members: the members to try instead of `sources`, or nil to use `sources`.
    /// - Throws: `PermanentFailure` if no source has enough segments. If the first of `sources` was
    ///   unreachable, its connection error is thrown instead, so that the caller can retry.
    func fetch(_ names: [String], atLeast least: Int = 1, from members: [Upstream]? = nil) throws {
        var reasons: [String] = []
        func isEnough(_ result: (count: Int, failure: String?), from source: String) throws -> Bool {
            guard let failure = result.failure else { return true }
            try cancellation.check("fetching WAL")
            reasons.append("\(source): \(failure)")
            return result.count >= least
        }
        var outage: PostgresError?
        for source in members ?? sources {
            let (count, error) = try install(names, from: source)
            if try isEnough((count, error?.description), from: source.member.name) { return }
            if source == sources.first, error?.isOutage == true {
                outage = error
            }
        }
        for policy in repositories {
            let result = try ArchiveReader.with(policy, at: instance, cancellation) {
                try $0.fetch(names, into: instance.dataDirectory)
            }
            if try isEnough(result, from: policy.repository.location) { return }
        }
        if let outage { throw outage }
        let why = reasons.joined(separator: "; ")
        throw PermanentFailure(
            repositories.isEmpty ? "no member could supply WAL segment \(names[0]) (\(why))" : why)
    }

    private func install(_ names: [String], from source: Upstream) throws -> (
        count: Int, failure: PostgresError?
    ) {
        for (count, name) in names.enumerated() {
            do {
                let bytes = try read(name, from: source)
                guard UInt64(bytes.count) == segmentBytes, begins(name, bytes) else {
                    return (
                        count,
                        .refused(name, "that member's file is not the expected WAL segment")
                    )
                }
                try Files.replaceDurably("\(wal.path)/\(name)", bytes)
            } catch let error as PostgresError { return (count, error) }
        }
        return (names.count, nil)
    }

    private func session(at source: Upstream) throws -> Connection {
        if let kept = sessions.kept[source.member], !kept.isBroken { return kept }
        let current = renewal.current(source, from: instance)
        let session = try current.session(from: instance, until: .after(Self.timeout))
        sessions.kept[source.member] = session
        return session
    }

    /// Returns the LSN up to which the primary `source` has flushed its WAL.
    static func position(of source: Upstream, by session: Connection) throws -> LSN {
        let text = try session.query("select pg_current_wal_flush_lsn()", until: .after(timeout))
            .value
        guard let position = text.flatMap({ LSN($0) }) else {
            throw PostgresError(.lost, "asking \(source.member) for its WAL position", "no answer")
        }
        return position
    }

    func position(of source: Upstream) throws -> LSN {
        try Self.position(of: source, by: try session(at: source))
    }

    func awaitFlush(of source: Upstream, _ position: LSN) throws {
        let isFlushed = try Deadline.poll(for: Self.timeout, every: .milliseconds(50)) {
            try self.position(of: source) >= position
        }
        if !isFlushed { throw PostgresError(.timedOut, "waiting for \(source.member) to flush \(position)") }
    }

    private func read(_ name: String, from source: Upstream) throws -> [UInt8] {
        let session = try session(at: source)
        var bytes: [UInt8] = []
        bytes.reserveCapacity(Int(segmentBytes))
        while UInt64(bytes.count) < segmentBytes {
            let piece = try session.bytes(
                "select pg_read_binary_file($1, $2, $3, false)",
                ["pg_wal/" + name, String(bytes.count), String(Self.pieceBytes)],
                until: .after(Self.timeout))
            try cancellation.check("fetching \(name)")
            guard let piece, !piece.isEmpty else { break }
            bytes += piece
        }
        return bytes
    }

    /// Whether the local file `name` exists and really contains that segment, as opposed to the old content
    /// of a recycled segment.
    func holds(_ name: String) throws -> Bool {
        let path = "\(wal.path)/\(name)"
        return try Files.isPresent(path) && begins(name, Files.read(path, at: 0, count: Self.headerBytes))
    }

    /// Whether `bytes` begins with the page header of the segment `name`. The header must have the expected
    /// LSN, system identifier and segment size (access/xlog_internal.h). A recycled segment fails this check,
    /// because it still has its old header.
    private func begins(_ name: String, _ bytes: [UInt8]) -> Bool {
        guard bytes.count >= Self.headerBytes,
            let segment = WALNames.segment(name, segmentBytes: segmentBytes)
        else { return false }
        func number(_ field: Range<Int>) -> UInt64 { UInt64(littleEndianBytes: bytes[field]) }
        return number(8..<16) == segment.number * segmentBytes && number(24..<32) == systemIdentifier
            && number(32..<36) == segmentBytes
    }
}
