import Consensus
import FoundationEssentials
import Platform
public import Supervision

/// Encodes and decodes an `Envelope`, which is one message between agents, as the payload of a frame. The
/// format is JSON, so that a new version can add fields that the previous version ignores.
public enum EnvelopeCodec {
    /// The maximum size of an encoded envelope in bytes, which is the largest payload that fits into one
    /// frame.
    public static var maxBytes: Int { PeerLimits().frameBytes - 2 }

    public static func encode(_ envelope: PeerMessage) throws(EnvelopeError) -> [UInt8] {
        let bytes: [UInt8]
        do {
            bytes = Array(try JSONEncoder().encode(envelope))
        } catch {
            throw .unwritable("\(error)")
        }
        guard bytes.count <= maxBytes else { throw .tooLarge(bytes.count) }
        return bytes
    }

    public static func decode(_ bytes: [UInt8]) throws(EnvelopeError) -> PeerMessage {
        guard bytes.count <= maxBytes else { throw .tooLarge(bytes.count) }
        do {
            return try JSONDecoder().decode(PeerMessage.self, from: Data(bytes))
        } catch {
            throw .unreadable(DecodingFailure.explanation(of: error))
        }
    }
}

/// The reason why an envelope could not be encoded or decoded.
public enum EnvelopeError: Error, Equatable, Sendable, CustomStringConvertible {
    case tooLarge(Int)
    case unreadable(String)
    case unwritable(String)

    public var description: String {
        switch self {
        case .tooLarge(let bytes):
            "the message has \(bytes) bytes, but the limit is \(EnvelopeCodec.maxBytes) bytes"
        case .unreadable(let why): "the message cannot be decoded: \(why)"
        case .unwritable(let why): "the message cannot be encoded: \(why)"
        }
    }
}

extension PeerMessage {
    /// The key under which a newer message replaces an unsent older message of the same kind in the send
    /// queue. The key is nil for messages that must not be replaced, such as an operator's commands and
    /// messages that are sent only once.
    public var coalescing: CoalescingKey? {
        switch body {
        case .consensus(let message):
            switch message {
            case .preVote: CoalescingKey(1)
            case .vote: CoalescingKey(2)
            case .append: CoalescingKey(3)
            case .appendAnswer: CoalescingKey(4)
            case .offer: CoalescingKey(5)
            // A voter answers at most two requests at a time: one pre-vote and one vote. Each kind has its
            // own key, because within a kind the candidate waits only for the newer answer.
            case .voteAnswer(let answer): CoalescingKey(answer.isPreVote ? 6 : 7)
            case .timeoutNow, .release: nil
            }
        case .freeze: CoalescingKey(8)
        case .frozen: CoalescingKey(9)
        case .join: CoalescingKey(10)
        case .joinAnswer: CoalescingKey(11)
        case .founder: CoalescingKey(12)
        case .foundingProposal: CoalescingKey(13)
        case .news: CoalescingKey(14)
        case .rolledBack: CoalescingKey(15)
        case .foundingGrant, .command, .commandAnswer, .question, .reply: nil
        }
    }
}
