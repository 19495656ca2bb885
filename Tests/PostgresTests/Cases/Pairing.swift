import Consensus
import TestSupport

@testable import Supervision

/// A standby's files, and the history of an upstream server that it meets.
///
/// The primary `a` is lost, and `c` is promoted. The standby is `b`.
struct Pairing: CustomStringConvertible {
    /// Where the complete records of `b` end, compared with the fork.
    enum Place: CaseIterable { case behind, at, past }
    /// The beginning of a record that follows them.
    enum Piece: CaseIterable { case whole, withinSegment, acrossSegments }
    /// The history file that `b` has fetched, without any WAL of that timeline.
    enum History: CaseIterable { case unfetched, upstreams, abandoned }
    /// What happens to `b` before it is promoted.
    enum Fate: CaseIterable { case stays, connects, restarts, restartsAndConnects }

    let place: Place
    let piece: Piece
    let history: History
    let fate: Fate
    let isDamaged: Bool

    static let all = Place.allCases.flatMap { place in
        Piece.allCases.flatMap { piece in
            History.allCases.flatMap { history in
                Fate.allCases.flatMap { fate in
                    [false, true].map {
                        Pairing(place: place, piece: piece, history: history, fate: fate, isDamaged: $0)
                    }
                }
            }
        }
    }

    var description: String { "\(place) \(piece) \(history) \(fate) \(isDamaged ? "damaged" : "intact")" }

    /// Brings the pair about, and lets `b` report, stream and be promoted.
    ///
    /// - Parameter observe: is called at each step, with a function that describes the servers.
    func play(on stage: any Stage, observe: (_ look: () throws -> String) throws -> Void) throws {
        let play = Play(stage)
        try play.run("found a b c")
        let (a, b, c) = (try play.specimen("a"), try play.specimen("b"), try play.specimen("c"))
        do { try self.play(a, b, c, play, stage, observe) } catch {
            throw ScriptError(place: "\(error)", problem: "the log of b ends with\n\(b.log)")
        }
    }

    private func play(
        _ a: any Specimen, _ b: any Specimen, _ c: any Specimen, _ play: Play, _ stage: any Stage,
        _ observe: (_ look: () throws -> String) throws -> Void
    ) throws {
        try part(a, b, c, play, stage)
        let timeline: Timeline = history == .abandoned ? 3 : 2
        try play.run("promote c to=\(timeline)", "rule c none")
        let fork = play.opened[timeline] ?? .zero
        try c.commit(5, after: 2_500_000)
        if history != .unfetched { try b.learn(of: 2, at: fork, from: c) }
        try observe { try describe(b, fork) }
        func restart() throws {
            try b.kill()
            var configuration = play.configuration(of: b, asPrimary: false)
            configuration.history = [1, timeline]
            _ = b.carryOut(.startStandby(configuration))
        }
        if fate == .restarts || fate == .restartsAndConnects {
            try restart()
            try observe { try describe(b, fork) }
        }
        if fate == .connects || fate == .restartsAndConnects {
            try b.connect(to: play.upstream(of: b, c))
            let end = try c.flushed
            try observe {
                if b.report.state == .stopped { return "crashes" }
                let isAcknowledged = c.report.standbys.contains { $0.flushed ?? .zero >= end }
                return "\(isAcknowledged ? "acknowledges" : "acknowledges nothing"), has \(try b.numbers())"
            }
            try b.report.state == .stopped ? restart() : play.run("freeze b")
            try observe { try describe(b, fork) }
        }
        try b.arm()
        let result = b.carryOut(.promote(PromotionPlan(timeline: 5, skip: [2, 3, 4])))
        try observe {
            guard case .promoted(let made) = result else {
                return b.report.state == .stopped ? "crashes" : "\(result)"
            }
            return "leaves timeline \(made.parent) \(Self.word(made.lsn, fork)), has \(try b.numbers())"
        }
    }

    /// Gives `b` and `c` their WAL, and ends `a`.
    private func part(
        _ a: any Specimen, _ b: any Specimen, _ c: any Specimen, _ play: Play, _ stage: any Stage
    ) throws {
        func awaitReceipt(by standbys: any Specimen...) throws {
            try stage.wait(for: "the standbys have received the WAL") {
                let end = try a.flushed
                return standbys.allSatisfy { $0.report.position?.lsn == end }
            }
        }
        try a.silence()
        try a.commit(1, after: 10)
        try stage.wait(for: "b has replayed its WAL") { try b.report.replayed == a.flushed }
        func receive() throws {
            try a.commit(2, after: 1000)
            try awaitReceipt(by: b, c)
            if place == .past {
                try play.run("freeze c")
                try a.commit(3, after: 10)
            }
            if piece != .whole { try a.beginRecord(crossingSegment: piece == .acrossSegments) }
            try awaitReceipt(by: b)
        }
        try isDamaged ? b.damage(during: receive) : receive()
        try play.run("freeze b")
        if place == .behind { try a.commit(4, after: 10) }
        if place != .past { try awaitReceipt(by: c) }
        try play.run("kill a", "freeze c")
    }

    private func describe(_ standby: any Specimen, _ fork: LSN) throws -> String {
        let report = standby.report
        guard let end = report.finalWALPosition, report.hasReplayedAll, let replayed = report.replayed else {
            return "\(report.state), not settled"
        }
        let stuck = report.unreplayable.map {
            "can't replay \($0.wasReceived ? "what it received" : "its files") on timeline \($0.end.timeline)"
        }
        let parts = [
            "timeline \(end.timeline)", "replayed \(Self.word(replayed, fork))",
            stuck ?? (report.begunRecordEnd == nil ? "ends with a whole record" : "ends amid a record"),
            "knows of \(report.timelinesAhead)", "has \(try standby.numbers())",
        ]
        return parts.joined(separator: ", ")
    }

    private static func word(_ lsn: LSN, _ fork: LSN) -> String {
        "\(lsn < fork ? "before" : lsn == fork ? "at" : "past") the fork"
    }
}

extension Play {
    /// Performs commands that must succeed.
    fileprivate func run(_ lines: String...) throws {
        for line in lines {
            let answer = try perform(ScriptCommand(line))
            if answer.contains("failed") { throw ScriptError(place: line, problem: answer) }
        }
    }

    fileprivate func specimen(_ name: String) throws -> any Specimen {
        guard let found = servers[name] as? any Specimen else {
            throw ScriptError(place: name, problem: "no such server")
        }
        return found
    }
}
