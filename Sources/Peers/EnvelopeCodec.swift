import Consensus
import FoundationEssentials
import Platform
public import Supervision

/// Envelopes as the bytes of frames: JSON, so that a version can add fields which the one before passes over.
public enum EnvelopeCodec {
    /// What fits into one frame.
    public static var maxBytes: Int { PeerLimits().frameBytes - 2 }

    public static func encode(_ envelope: Envelope) throws(EnvelopeError) -> [UInt8] {
        let bytes: [UInt8]
        do {
            bytes = Array(try JSONEncoder().encode(envelope))
        } catch {
            throw .unwritable("\(error)")
        }
        guard bytes.count <= maxBytes else { throw .tooLarge(bytes.count) }
        return bytes
    }

    public static func decode(_ bytes: [UInt8]) throws(EnvelopeError) -> Envelope {
        guard bytes.count <= maxBytes else { throw .tooLarge(bytes.count) }
        do {
            return try JSONDecoder().decode(Envelope.self, from: Data(bytes))
        } catch {
            throw .unreadable(DecodingFailure.explanation(of: error))
        }
    }
}

/// Why bytes are no envelope, or an envelope no bytes.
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

extension Envelope {
    /// Messages that a newer one of their kind makes worthless. A person's commands and words that are said
    /// once are not among them.
    public var coalescing: CoalescingKey? {
        switch body {
        case .consensus(let message):
            switch message {
            case .preVote: CoalescingKey(1)
            case .vote: CoalescingKey(2)
            case .append: CoalescingKey(3)
            case .appendAnswer: CoalescingKey(4)
            case .offer: CoalescingKey(5)
            // A voter answers two questions at a time at most: by kind, the newer answer is the one waited
            // for.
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
