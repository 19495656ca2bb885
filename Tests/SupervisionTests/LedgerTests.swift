import Consensus
import Testing

@testable import Supervision

/// What waits for the disk, and what waits for its time.
@Suite struct LedgerTests {
    private func message(_ number: UInt64) -> NodeEffect {
        .send(PeerMessage(cluster: nil, body: .freeze(term: number)), to: .everyone)
    }

    /// Whatever the order of writes, messages and receipts: nothing leaves before its token, everything after
    /// it, in the order in which it was said.
    @Test(arguments: UInt64(1)...200)
    func nothingSealedLeavesBeforeItsToken(_ seed: UInt64) {
        var random = Dice(seed)
        var ledger = PendingStateWrites()
        var held: [(number: UInt64, token: NodeToken)] = []
        var settled: NodeToken = 0
        var number: UInt64 = 0
        for _ in 0..<60 {
            switch random.roll(3) {
            case 0: _ = ledger.issue(raft: nil, data: random.roll(2) == 0)
            case 1:
                number += 1
                held.append((number, ledger.issued))
                ledger.hold(message(number))
            default:
                // Receipts may come late, twice, and in any order.
                let token = ledger.issued == 0 ? 0 : random.roll(ledger.issued + 1)
                settled = max(settled, token)
                let due = held.filter { $0.token <= settled }
                held.removeAll { $0.token <= settled }
                #expect(ledger.settle(token).free == due.map { message($0.number) })
                #expect(ledger.persisted == settled && ledger.isClean == (settled >= ledger.issued))
            }
        }
        #expect(ledger.settle(ledger.issued).free == held.map { message($0.number) })
    }

    @Test func theDataRecordIsDurableOnlyWithItsOwnWrite() {
        var ledger = PendingStateWrites()
        let first = ledger.issue(raft: 1, data: true)
        let second = ledger.issue(raft: 2, data: false)
        #expect(!ledger.isDataDurable)
        #expect(ledger.settle(first).raft == 1)
        #expect(ledger.isDataDurable && !ledger.isClean)
        #expect(ledger.settle(second).raft == 2 && ledger.isClean)
        #expect(ledger.sequence == 2, "each write has a sequence of its own")
    }

    /// One receipt for several writes frees the elector's newest token only, as it covers those before.
    @Test func aLaterReceiptCoversEarlierWrites() {
        var ledger = PendingStateWrites()
        for token in UInt64(1)...3 { _ = ledger.issue(raft: token, data: false) }
        #expect(ledger.settle(3).raft == 3)
        #expect(ledger.settle(3).raft == nil)
    }

    /// Else its next start would begin where the others take it for honest.
    @Test func whoWasPutBackWritesTheSequenceThatItBeganWith() throws {
        let stage = Stage()
        let members: [MemberID] = ["a", "b", "c"]
        stage.begin(as: "a", with: Founders.document(members.map(Founders.member)), armed: 4)
        var node = try #require(stage.node)
        node.persist()
        #expect(node.durable.sequence > 0)
        let verdict = PeerMessage(
            cluster: nil, body: .rolledBack(RollbackNotice(nonce: 5, reached: 100, isLed: false, term: 4)))
        node.receive(verdict, from: stage.sender("b"), at: SenderConnectionInfo(), on: nil)
        let written = node.effects.compactMap { effect -> UInt64? in
            if case .persist(let state, _) = effect { state.sequence } else { nil }
        }
        #expect(written.last == 0)
    }
}

@Suite struct FailuresTests {
    private let start = Instant(nanoseconds: 1_000_000_000)

    private func run(_ order: PostgresOperation, error: String?, in jobs: inout PostgresJobs) throws {
        _ = jobs.start(order, at: start)
        let id = try #require((jobs.foreground ?? jobs.checkpoint)?.id)
        let finished = jobs.finished(id, error: error, at: start)
        #expect(finished?.order == order)
    }

    @Test func eachFailureInARowDoublesTheWaitUpToSixteenSeconds() throws {
        var jobs = PostgresJobs()
        for wait in [500, 1000, 2000, 4000, 8000, 16000, 16000, 16000] {
            try run(.freeze, error: "hangs", in: &jobs)
            #expect(jobs.failure(of: .freeze)?.retryAt == start + .milliseconds(wait))
        }
        try run(.freeze, error: nil, in: &jobs)
        #expect(jobs.failure(of: .freeze) == nil && jobs.lastFailure == nil)
    }

    @Test func orderKindsThatFailInTurnDoNotEndEachOthersWait() throws {
        var jobs = PostgresJobs()
        for round in 1...4 {
            try run(.freeze, error: "hangs", in: &jobs)
            try run(.checkpoint(), error: "refused", in: &jobs)
            #expect(jobs.failure(of: .freeze)?.retryAt == start + .milliseconds(250 << round))
        }
        #expect(jobs.lastFailure?.kind == .checkpoint, "the newest is what people are told")
        try run(.checkpoint(), error: nil, in: &jobs)
        #expect(jobs.lastFailure?.kind == .freeze && jobs.failure(of: .checkpoint) == nil)
    }
}

/// Small, fast and the same on every run.
struct Dice {
    private var state: UInt64

    init(_ seed: UInt64) { state = seed &* 0x9E37_79B9_7F4A_7C15 | 1 }

    /// A number below `sides`.
    mutating func roll(_ sides: UInt64) -> UInt64 {
        state ^= state << 13
        state ^= state >> 7
        state ^= state << 17
        return state % sides
    }
}
