import Consensus
import FoundationEssentials
import Platform
import Postgres

/// Carries the files of a major upgrade from the primary to a standby, piece by piece, over the agents' link.
///
/// `@unchecked Sendable`: other threads only call `fetch`, which posts its work to the loop.
final class CatalogArchiveLink: PeerService, @unchecked Sendable {
    private static let pieceTimeout = Duration.seconds(3)
    /// A piece is asked for so often before its member counts as lost.
    private static let attempts = 4

    struct Answer: Codable, Sendable {
        var bytes: Data?
        var error: String?
    }

    private let limit = BackgroundJob.Limit(64)

    override init(node: any NodeView, loop: EventLoop, peers: PeerQuestions) {
        super.init(node: node, loop: loop, peers: peers)
        peers.serve(PeerRequests.upgradeFile) { [unowned self] in read($0, $1) }
    }

    /// This call waits and must not run on the control thread.
    @Sendable func fetch(from member: MemberID, _ piece: CatalogArchivePiece) throws -> [UInt8] {
        for _ in 0..<Self.attempts {
            guard let answer = try ask(member, piece) else { continue }
            if let bytes = answer.bytes { return Array(bytes) }
            throw Failure("\(member) could not send the files that the upgrade needs: \(answer.error ?? "")")
        }
        throw Failure("\(member) does not answer the request for the upgrade's files")
    }

    private func ask(_ member: MemberID, _ piece: CatalogArchivePiece) throws -> Answer? {
        try loop.call(within: Self.pieceTimeout * 2) { [self] (reply: @escaping ([Answer]) -> Void) in
            peers.askAll([member], PeerRequests.upgradeFile, piece, within: Self.pieceTimeout) {
                reply($0.all.map(\.value))
            }
        }?.first
    }

    private func read(_ piece: CatalogArchivePiece, _ reply: @escaping (Answer) -> Void) {
        let instance = node.configuration.postgresInstance
        BackgroundJob("upgrade-files", on: loop).run(limit: limit) {
            Answer(bytes: Data(try piece.read(of: instance)))
        } then: {
            reply($0.get { Answer(error: "\($0)") })
        }
    }
}
