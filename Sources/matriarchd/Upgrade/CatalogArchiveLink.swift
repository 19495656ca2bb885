import Consensus
import FoundationEssentials
import Platform
import Postgres

/// Transfers the upgraded catalog files from the primary to a standby during a major upgrade. The files
/// travel in chunks over the connection between the two agents.
///
/// The class is `@unchecked Sendable`, because other threads call only `fetch`, which posts its work to the
/// event loop.
final class CatalogArchiveLink: PeerService, @unchecked Sendable {
    private static let pieceTimeout = Duration.seconds(3)
    /// How many times a chunk is requested before the transfer fails.
    private static let attempts = 4

    /// The reply to a request for a chunk: either its bytes or an error message.
    struct CatalogChunkReply: Codable, Sendable {
        var bytes: Data?
        var error: String?
    }

    private let limit = BackgroundJob.ConcurrencyLimit(64)

    override init(node: any NodeView, loop: EventLoop, peers: PeerRequestDispatcher) {
        super.init(node: node, loop: loop, peers: peers)
        peers.serve(PeerRequests.upgradeFile) { [unowned self] in read($0, $1) }
    }

    /// Fetches one chunk from `member`. This call blocks, so it must not run on the control thread.
    @Sendable func fetch(from member: MemberID, _ piece: CatalogArchivePiece) throws -> [UInt8] {
        for _ in 0..<Self.attempts {
            guard let answer = try ask(member, piece) else { continue }
            if let bytes = answer.bytes { return Array(bytes) }
            throw Failure("\(member) could not send the files that the upgrade needs: \(answer.error ?? "")")
        }
        throw Failure("\(member) does not answer the request for the upgrade's files")
    }

    private func ask(_ member: MemberID, _ piece: CatalogArchivePiece) throws -> CatalogChunkReply? {
        try loop.call(within: Self.pieceTimeout * 2) {
            [self] (reply: @escaping ([CatalogChunkReply]) -> Void) in
            peers.askAll([member], PeerRequests.upgradeFile, piece, within: Self.pieceTimeout) {
                reply($0.all.map(\.value))
            }
        }?.first
    }

    private func read(_ piece: CatalogArchivePiece, _ reply: @escaping (CatalogChunkReply) -> Void) {
        let instance = node.configuration.postgresInstance
        BackgroundJob("upgrade-files", on: loop).run(limit: limit) {
            CatalogChunkReply(bytes: Data(try piece.read(of: instance)))
        } then: {
            reply($0.get { CatalogChunkReply(error: "\($0)") })
        }
    }
}
