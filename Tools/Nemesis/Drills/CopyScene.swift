internal import Consensus
internal import Lab
internal import Platform

/// Carries out the faults of a `CopyRound`, and probes the acknowledgements.
final class CopyScene {
    private let ground: DrillGround
    private var random: SeededRandom
    /// The flawed machine. After a snapshot it is the original, which no longer holds a member.
    private var suspect: ClusterNode
    /// Whether the suspect's agent must stay down.
    private var isUnattended = false

    init(_ ground: DrillGround, random: SeededRandom) {
        (self.ground, self.random, suspect) = (ground, random, ground.members[0])
    }

    // MARK: Flaws

    func inflict(_ flaw: CopyRound.Flaw) throws {
        let primary = try ground.primary()
        suspect = ground.others(than: primary)[random.chance(0.5) ? 0 : 1]
        if flaw == .reset, random.chance(0.7) { suspect = primary }
        ground.say("\(flaw.rawValue): \(suspect.name); the primary is \(primary.name)")
        switch flaw {
        case .unattended, .snapshot:
            try suspect.kill(.agent)
            isUnattended = true
            if flaw == .snapshot { try bootSnapshot() }
        case .damaged: try damageWAL(from: primary)
        case .lagging:
            try ground.stallStreams(to: [suspect], from: primary)
            try ground.fill(Int.random(in: 20...60, using: &random) * DrillGround.segmentBytes, on: primary)
            try ground.commit(3)
        case .reset: try resetWAL()
        }
    }

    private func bootSnapshot() throws {
        let copy = ground.cluster.spares[0]
        try copy.becomeClone(of: suspect, among: ground.others(than: suspect))
        try copy.start()
        ground.members = ground.others(than: suspect) + [copy]
        try ground.until("the cluster has recorded the address of the snapshot") {
            (try? ground.primary().view())?.member(suspect.name)?.address == copy.address
        }
        _ = try ground.happens(within: .seconds(15)) { ground.isWhole }
    }

    private func damageWAL(from primary: ClusterNode) throws {
        try ground.halt("startup", on: suspect)
        try ground.fill(Int.random(in: 100...30_000, using: &random), on: primary, with: "d")
        try ground.commit(5)
        let flushed = try primary.value("select pg_current_wal_flush_lsn()") ?? ""
        try ground.until("\(suspect.name) has received the WAL") {
            try suspect.value("select pg_last_wal_receive_lsn() >= '\(flushed)'") == "t"
        }
        try WALFiles(in: suspect.dataDirectory).damage(at: String(repeating: "d", count: 32))
    }

    private func resetWAL() throws {
        try ground.commit(5)
        try ground.members.losePower()
        let emptying = random.chance(0.5) ? "rm pg_wal/0???????????????????????" : ""
        let control = "\"$1/pg_ctl\" -D . -l ../by-hand.log"
        let options = "-c listen_addresses= -c unix_socket_directories=$0 -c ssl=off -c hba_file=pg_hba.conf"
        let trial =
            random.chance(0.5)
            ? "rm -f standby.signal\n\(control) start -o \"\(options)\"\n\(control) stop" : ""
        let script = "cd \"$0\"\nrm postmaster.pid\n\(emptying)\n\"$1/pg_resetwal\" -f .\n\(trial)"
        let machine = ground.cluster.machine
        try Tool.run(machine.asPostgres + ["sh", "-ec", script, suspect.dataDirectory, machine.postgresBin])
        for node in ground.members.shuffled(using: &random) { try node.returnPower() }
        try ground.checkPrimary()
        try ground.awaitWhole()
    }

    // MARK: Upheavals

    func inflict(_ upheaval: CopyRound.Upheaval) throws {
        let primary = try ground.primary()
        ground.say("\(upheaval.rawValue); the primary is \(primary.name)")
        switch upheaval {
        case .calm: ground.resumeHalted()
        case .switchover:
            ground.resumeHalted()
            let outcome = try primary.command("switchover", within: Scene.limit)
            if outcome.status != 0 { ground.say("refused: \(outcome.error.prefix { !$0.isNewline })") }
        case .reboot: try reboot([primary], after: random.duration(upTo: Scene.lease * 3))
        case .rebootAmidRecord:
            try beginLongRecord(on: primary)
            try reboot([primary], after: .zero)
        case .powerOfAll: try reboot(attended, after: .zero)
        case .atPromotion, .atHistory, .atSegment: try loseSuccessor(of: primary, at: upheaval)
        }
    }

    private var attended: [ClusterNode] { ground.members.filter { !isUnattended || $0 !== suspect } }

    private func reboot(_ nodes: [ClusterNode], after delay: Duration) throws {
        try nodes.losePower()
        pause(min(delay, .seconds(1)))
        ground.resumeHalted()
        pause(delay - .seconds(1))
        for node in nodes { try node.returnPower() }
    }

    /// Leaves the flushed WAL in the middle of a record, at the end of a segment. Often only the suspect gets
    /// it.
    private func beginLongRecord(on primary: ClusterNode) throws {
        if random.chance(0.7), primary !== suspect {
            try ground.stallStreams(to: ground.others(than: primary).filter { $0 !== suspect }, from: primary)
            try ground.fill(1000, on: primary)
        }
        try ground.halt("walwriter", on: primary)
        // Postgres flushes a segment as soon as it has written all of it, which it does when its buffers are
        // full.
        let buffers = "pg_size_bytes(current_setting('wal_buffers'))"
        let length = "\(buffers) + \(Int.random(in: 2...4, using: &random) * DrillGround.segmentBytes)"
        try primary.value(
            "select pg_logical_emit_message(false, 'drill', repeat('r', (\(length))::int))",
            "select pg_reload_conf()")
        let flushed = try primary.value("select pg_current_wal_flush_lsn()") ?? ""
        _ = try ground.happens(within: .seconds(1)) {
            (try? suspect.value("select pg_last_wal_receive_lsn() >= '\(flushed)'")) == "t"
        }
    }

    private func loseSuccessor(of primary: ClusterNode, at step: CopyRound.Upheaval) throws {
        let next = (try primary.view().timeline ?? 0) + 1
        func has(_ node: ClusterNode, segment: Bool) throws -> Bool {
            try WALFiles(in: node.dataDirectory).newestTimeline(ofSegments: segment) >= next
        }
        try primary.losePower()
        ground.resumeHalted()
        // Without the suspect's vote, a promotion needs the former primary.
        let needsPrimary = attended.count < 3
        if needsPrimary { try primary.returnPower() }
        var successor: ClusterNode?
        let isReached = try ground.happens(within: .seconds(15), every: .milliseconds(1)) {
            successor = try successor ?? ground.members.first { try has($0, segment: false) }
            guard let successor else { return false }
            return try step == .atPromotion
                || ground.others(than: successor).contains { try has($0, segment: step == .atSegment) }
        }
        if isReached, let successor {
            // The step lasts only milliseconds, and it takes longer to find all processes of a machine.
            _ = Stall.halt(
                try PostmasterFile(in: successor.dataDirectory)?.pid.map { try ProcessTable.children(of: $0) }
                    ?? [])
            try successor.losePower()
            ground.say("\(successor.name), the successor, is lost too")
            if !needsPrimary { try primary.returnPower() }
            // The other two often go on without it, on a sibling of its timeline.
            _ = try ground.happens(within: .seconds(attended.count < 3 ? 1 : 12)) {
                ground.writablePrimary != nil
            }
            try successor.returnPower()
        } else if !needsPrimary {
            try primary.returnPower()
        }
    }

    // MARK: Judging

    /// Stalls all standbys but the suspect. A commit that still returns must become visible on a standby that
    /// holds a member, unless the primary says that it goes on alone.
    ///
    /// - Parameter losingPrimary: whether the primary loses power instead, right after that commit.
    func probe(losingPrimary: Bool) throws {
        try ground.commit(1)
        let primary = try ground.primary()
        let standbys = ground.others(than: primary)
        let stalled = primary === suspect ? [standbys[0]] : standbys.filter { $0 !== suspect }
        try ground.stallStreams(to: stalled, from: primary)
        // A standby that lacks a segment may still acknowledge a later one, once the primary has begun it.
        // Without its agent, a standby reconnects slowly.
        let row = try ground.tryCommit(on: primary, within: .seconds(isUnattended ? 5 : 1.5)) {
            for _ in 0..<7 {
                try primary.value("select pg_switch_wal()")
                try ground.fill(100, on: primary)
                pause(.milliseconds(isUnattended ? 400 : 20))
            }
        }
        let names = stalled.map(\.name).joined(separator: " and ")
        ground.say("with \(names) stalled, a commit \(row == nil ? "waits" : "returns")")
        if losingPrimary {
            try primary.losePower()
            if isUnattended, ground.members.contains(where: { $0 === suspect }) { try suspect.start() }
            if try ground.happens(within: .seconds(12), { ground.writablePrimary != nil }) {
                try ground.checkPrimary()
            }
            return try primary.returnPower()
        }
        if let row, try primary.view().synchronous.need > 0 {
            let isReplayed = try ground.happens(within: .seconds(60)) {
                standbys.contains { ground.rows(on: $0)?.contains(row) == true }
            }
            guard isReplayed else {
                throw LabError("a commit was acknowledged, but no standby can replay it")
            }
        }
        ground.resumeHalted()
    }

    func repair() throws {
        ground.resumeHalted()
        if !ground.members.contains(where: { $0 === suspect }) { try suspect.losePower() }
    }
}
