import Consensus
import FoundationEssentials
import Platform
import Postgres
import Synchronization

/// Carries the files of a major upgrade from the primary to a standby, piece by piece, over the agents' link.
///
/// `@unchecked Sendable`: other threads only call `fetch`, which posts its work to the loop.
final class ParcelLink: @unchecked Sendable {
    private static let pieceTimeout = Duration.seconds(3)
    /// A piece is asked for so often before its member counts as lost.
    private static let attempts = 4
    private static let pollInterval: Int64 = 500_000

    private struct Failure: Error, CustomStringConvertible {
        let description: String
    }

    struct Answer: Codable, Sendable {
        var bytes: Data?
        var error: String?
    }

    private final class Mailbox: Sendable {
        /// The text of the answer, or nothing when the member was silent; nil until either is known.
        let answers = Mutex<[String]?>(nil)
    }

    private let node: any NodeView
    private let loop: EventLoop
    private let peers: PeerQuestions
    /// Made at the first question.
    private var reader: WorkerThread?

    init(node: any NodeView, loop: EventLoop, peers: PeerQuestions) {
        (self.node, self.loop, self.peers) = (node, loop, peers)
    }

    /// This call waits and must not run on the control thread.
    @Sendable func fetch(from member: MemberID, _ piece: ParcelPiece) throws -> [UInt8] {
        let question = String(decoding: try JSONEncoder().encode(piece), as: UTF8.self)
        for _ in 0..<Self.attempts {
            guard let text = ask(member, question) else { continue }
            let answer = try JSONDecoder().decode(Answer.self, from: Data(text.utf8))
            if let bytes = answer.bytes { return Array(bytes) }
            throw Failure(description: "\(member) does not send the upgrade's files: \(answer.error ?? "")")
        }
        throw Failure(description: "\(member) does not answer the request for the upgrade's files")
    }

    private func ask(_ member: MemberID, _ question: String) -> String? {
        let mailbox = Mailbox()
        loop.post { [self] in
            peers.ask(.upgradeFile, about: question, only: [member], within: Self.pieceTimeout) {
                answers, _ in
                mailbox.answers.withLock { $0 = answers.map(\.text) }
            }
        }
        // The loop does not answer once the agent exits.
        let deadline = BootClock.now() + 2 * Self.pieceTimeout.nanoseconds
        while BootClock.now() < deadline {
            if let answers = mailbox.answers.withLock({ $0 }) { return answers.first }
            BootClock.sleep(nanoseconds: Self.pollInterval)
        }
        return nil
    }

    func answerPeer(_ matter: String, _ say: @escaping (String) -> Void) {
        let instance = node.configuration.postgresInstance
        do {
            let piece = try JSONDecoder().decode(ParcelPiece.self, from: Data(matter.utf8))
            let reader = try reader ?? WorkerThread(name: "upgrade-files", loop: loop, capacity: 64)
            self.reader = reader
            try reader.submit({ Self.text { try piece.read(of: instance) } }, then: say)
        } catch { say(Self.text { throw error }) }
    }

    private static func text(_ read: () throws -> [UInt8]) -> String {
        var answer = Answer()
        do { answer.bytes = Data(try read()) } catch { answer.error = "\(error)" }
        return (try? ControlCall.json(answer)).map { String(decoding: $0, as: UTF8.self) } ?? ""
    }
}
