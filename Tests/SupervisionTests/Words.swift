import Consensus
import TestSupport

@testable import Supervision

/// Reads values out of a script's command: documents, reports, positions.
struct Words {
    let command: ScriptCommand

    init(_ command: ScriptCommand) { self.command = command }

    private static let documentKeys = [
        "members", "voters", "next", "primary", "epoch", "timeline", "switchover", "founding", "lag",
        "removed", "loan", "mode", "copies", "need", "copies-next", "need-next", "floor",
        "from", "word-for", "upgrade",
    ]
    static let source = SourceConnectionSettings(
        hosts: [.init(address: "10.0.0.s", port: 5432)], role: "r", password: "p")
    private static let documentWords = ["reserved", "system-known", "paused", "reset"]

    static func changesDocument(_ word: String) -> Bool {
        documentKeys.contains { word.hasPrefix($0 + "=") } || documentWords.contains(word)
    }

    func optional<Value: FixedWidthInteger>(_ key: String) throws -> Value? {
        command[key] == nil ? nil : try command.number(key) as Value
    }

    func position(_ text: String) throws -> WALPosition {
        let parts = text.split(separator: ":")
        guard parts.count == 2, let timeline = Timeline(parts[0]), let lsn = LSN(String(parts[1])) else {
            throw ScriptError(place: command.place, problem: "'\(text)' is no position such as 2:0/500")
        }
        return WALPosition(timeline: timeline, lsn: lsn)
    }

    func duration(_ text: String) throws -> Duration {
        if text.hasSuffix("ms"), let value = Int(text.dropLast(2)) { return .milliseconds(value) }
        if text.hasSuffix("s"), let value = Int(text.dropLast()) { return .seconds(value) }
        throw ScriptError(place: command.place, problem: "'\(text)' is no duration such as 100ms or 2s")
    }

    func names(_ key: String) -> [MemberID]? {
        command[key]?.split(separator: ",").map { MemberID(String($0)) }
    }

    // MARK: the document

    private func change(_ durability: inout SyncQuorum) throws {
        if let mode = command["mode"].flatMap(SyncQuorum.Mode.init(rawValue:)) { durability.mode = mode }
        if let copies = names("copies") {
            durability.current = SyncQuorum.SyncSet(copies)
            durability.current.acknowledgements = try optional("need") ?? durability.current.acknowledgements
        }
        if let copies = names("copies-next") {
            var next = SyncQuorum.SyncSet(copies)
            next.acknowledgements = try optional("need-next") ?? next.acknowledgements
            durability.next = next
        }
        durability.floor = try optional("floor") ?? durability.floor
    }

    /// The known document with what the command changes. Timeline N has the parents N-1 … 1, and timeline n
    /// began at 0/n00 (`reserved` leaves the newest reserved; with `from=P` it comes from P and nothing lies
    /// between).
    func document(_ known: ClusterDocument?) throws -> ClusterDocument {
        var document = try known ?? Founders.document(members())
        if known != nil, command["members"] != nil {
            document.members = try members().sorted { $0.id < $1.id }
        }
        if names("voters") != nil || names("next") != nil {
            document.voters = Voters(names("voters") ?? document.voters.current, next: names("next"))
        }
        if let primary = command["primary"] {
            let epoch: Term = try command.number("epoch")
            let timeline: Timeline = try command.number("timeline")
            document.primary = PrimaryRecord(member: MemberID(primary), epoch: epoch, timeline: timeline)
            document.systemIdentifier = 7
            if let parent: Timeline = try optional("from") {
                document.lineages.removeAll { $0.timeline > parent }
                document.append(
                    TimelineRecord(
                        epoch: epoch, timeline: timeline, parent: parent, member: MemberID(primary),
                        status: .open))
                document.maximumTimeline = timeline
            }
            grow(&document, to: timeline, epoch: epoch, by: MemberID(primary))
        }
        if let wish = command["switchover"] {
            let from = document.primary?.member ?? ""
            document.switchover = SwitchoverIntent(
                target: MemberID(wish), from: from, term: try command.number("wished"), reason: "command")
        }
        if let target = command["loan"] {
            document.loan = VoteLoan(
                target: MemberID(target), before: names("before") ?? [], region: command["home"])
        }
        if let attempt: Term = try optional("founding") {
            document.founding = BootstrapAttempt(attempt: attempt, member: MemberID(command["by"] ?? "a"))
        }
        if let named = command["word-for"] {
            let consent = DataLossConsent(by: "root on b", at: 0)
            document.overrides.append(
                OperatorOverride(.failover, target: MemberID(named), consent, term: 0, loss: []))
        }
        addOrigins(to: &document)
        if let phase = command["upgrade"] { document = try upgrade(document, to: phase) }
        document.primaryRegion = command["region"] ?? document.primaryRegion
        if command.has("suspends") { document.suspendsPrimary = true }

        if command.has("keeps") { document.keepsSessions = true }
        if command.has("paused") { document.pause = FailoverPause(since: .none) }
        for gone in names("removed") ?? [] {
            document.removed.append(RemovedMember(id: gone, instance: "\(gone)#1", incarnation: 1))
        }
        for member in names("leaving") ?? [] { document = document.changing(member) { $0.isLeaving = true } }
        document.maximumLagOnFailover = try optional("lag") ?? document.maximumLagOnFailover
        document.diskReadOnlyAt = try optional("disk-limit") ?? document.diskReadOnlyAt
        try change(&document.durability)
        return document
    }

    private func addOrigins(to document: inout ClusterDocument) {
        if command.has("tls-by-default") {
            var security = SecurityConfiguration(key: "k")
            (security.wantsTLS, security.tls) = (true, .required)
            document.security = security
        }
        if let location = command["backups"] {
            let repository = BackupRepository(location: location, stanza: "herd")
            document.backup = BackupPolicy(repository: repository, schedule: BackupSchedule())
        }
        if command.has("demoted") { document.demotion = Self.source }
        if command.has("follows-source") { document.source = StandbySource(login: Self.source) }
        if command.has("followed") { document.followers = ["standby_far_1a2b"] }
        if command.has("superseded") { document.successorSite = document.followers.first }
        if command.has("was-demoted") { document.sourceSince = 1 }
        if command.has("reset") { document.walResetEpoch = document.primary?.epoch }
        if command.has("unmigrated") { document.schema = 0 }
        document.formerSource = command.has("promoted-by-0.4") ? nil : document.formerSource ?? []
    }

    /// The primary upgrades from system 7 to 8, and its WAL ended at 2:0/700. The last member is the reserve.
    private func upgrade(_ known: ClusterDocument, to word: String) throws -> ClusterDocument {
        guard let phase = MajorUpgrade.Phase(rawValue: word), let primary = known.primary else {
            throw command.unknown()
        }
        var document = known
        let others = known.members.map(\.id).filter { $0 != primary.member }
        document.upgrade =
            try known.upgrade
            ?? MajorUpgrade(
                id: "u", from: 15, to: 18, member: primary.member, term: primary.epoch,
                awaited: others, reserve: others.last, stoppedAt: position("2:0/700"), newSystem: 8,
                systems: [7, 8])
        if !phase.isUndecided, phase != .abandoned, document.upgrade?.former == nil {
            document = document.switchingVersion()
        }
        return phase == .rolledBack ? document.rollingBackVersion() : document.advancingUpgrade(to: phase)
    }

    private func grow(
        _ document: inout ClusterDocument, to timeline: Timeline, epoch: Term, by member: MemberID
    ) {
        while document.maximumTimeline < timeline {
            let next = document.maximumTimeline + 1
            document.append(
                TimelineRecord(
                    epoch: next == timeline ? epoch : Term(next), timeline: next,
                    parent: next == 1 ? nil : next - 1, switchLSN: LSN(UInt64(next) << 8), member: member,
                    status: .open))
            document.maximumTimeline = next
        }
        guard let place = document.lineages.firstIndex(where: { $0.timeline == timeline }) else { return }
        document.lineages[place].status = command.has("reserved") ? .reserved : .open
        document.lineages[place].switchLSN = command.has("reserved") ? nil : LSN(UInt64(timeline) << 8)
        document.lineages[place].startLSN = command["start"].flatMap { LSN($0) }
    }

    private func members() throws -> [Member] {
        try command.value("members").split(separator: ",").map { word in
            let parts = word.split(separator: ":").map(String.init)
            var member = Founders.member(MemberID(parts[0]))
            for part in parts.dropFirst() {
                switch part {
                case "witness": member.kind = .witness
                case "nofailover", "clonefrom", "nosync": member.tags.append(part)
                case let word where word.hasPrefix("from"):
                    member.tags.append("replicatefrom=\(word.dropFirst(4))")
                case "leaving": member.isLeaving = true
                case "novote": member.ballot = .never
                case "copy": member.copiesAsked = 1
                case let word where word.hasPrefix("priority"):
                    member.tags = ["priority=\(word.dropFirst("priority".count))"]
                case "west": member.region = "west"
                default: member.instance = part
                }
            }
            return member
        }
    }

    /// Another node, as it describes itself.
    func peer(_ id: MemberID) -> Member {
        var member = Founders.member(id)
        if let instance = command["instance"] { member.instance = instance }
        if let address = command["address"] { member.address = address }
        if let region = command["region"] { member.region = region }
        if let tags = command["tags"] { member.tags = tags.split(separator: ",").map(String.init) }
        return member
    }

    // MARK: the disk and the settings

    func record() throws -> LocalDataRecord {
        var record = LocalDataRecord()
        record.state = command["data"].flatMap { DataState(rawValue: $0) } ?? .valid
        if command.has("bare") || command["primary"] == nil, command["data"] == nil { record.state = .none }
        record.frozenTerm = try optional("frozen") ?? 0
        let isPrimary = command["primary"] == command.bare.first && command["epoch"] != nil
        let usual = isPrimary ? "primary/\(command["epoch"] ?? "")" : "standby"
        let parts = (command["intent"] ?? usual).split(separator: "/")
        switch (parts.first, parts.dropFirst().first.flatMap { Term($0) }) {
        case ("promoting", let epoch?):
            record.intent = .promoting(epoch: epoch, timeline: try command.number("timeline"))
        case ("founding", let attempt?): record.intent = .founding(attempt: attempt)
        case ("primary", let epoch?): record.intent = .primary(epoch: epoch)
        case ("standby", _): record.intent = .standby
        default: throw command.unknown()
        }
        return record
    }

    func settings(_ me: MemberID, _ document: ClusterDocument?) throws -> NodeSettings {
        let seeds = command["seeds"]?.split(separator: ",") ?? []
        var member = document?.member(me) ?? Founders.member(me)
        member.instance = command["instance"] ?? member.instance
        member.address = command["address"] ?? member.address
        var settings = Founders.settings(
            member,
            seeds: seeds.map { PeerAddress(member: nil, host: "10.0.0.\($0)", port: 5501) },
            expected: try optional("expect"))
        settings.deadMemberRemoval = try command["dead-after"].map(duration)
        settings.replayDelay = try command["delay"].map(duration)
        if let host = command["standby-source"] {
            settings.source = Self.source
            settings.source?.hosts[0].address = host
        }
        settings.hangFailover = command.has("hang-failover")
        settings.drainTimeout = try command["drain"].map(duration) ?? settings.drainTimeout
        settings.hangTimeout = try command["hang-timeout"].map(duration) ?? settings.hangTimeout
        settings.synchronousRegions = names("synchronous")?.map(\.name) ?? []
        return settings
    }

    // MARK: reports

    /// Of `source=2:0/500 [source-system=8] [source-standby]`. Timeline n began at 0/n00.
    func sourceView() throws -> SourceClusterStatus? {
        guard let end = try command["source"].map(position) else { return nil }
        var view = SourceClusterStatus()
        view.server = SourceClusterStatus.SourceServer(
            host: Self.source.hosts[0], systemIdentifier: try optional("source-system") ?? 7, position: end,
            isPrimary: !command.has("source-standby"))
        view.server?.forks = (1..<end.timeline).map {
            TimelineFork(parent: $0, child: $0 + 1, lsn: LSN(UInt64($0 + 1) << 8))
        }
        return view
    }

    func report(from known: PostgresReport, at now: Instant) throws -> PostgresReport {
        var report = known
        report.takenAt = now
        if let state = command.words.compactMap({ PostgresReport.State(rawValue: $0) }).first {
            if state != report.state { report = PostgresReport(state: state, takenAt: now) }
            if state != .absent { report.systemIdentifier = known.systemIdentifier ?? 7 }
        }
        if let text = command["archives"] { report.archives = text == "on" }
        if let gate = command["gate"] { report.gate = gate == "open" ? .open : .closed }
        if let text = command["settled"] {
            report.finalWALPosition = text == "none" ? nil : try position(text)
        }
        if let fork = try command["forked"].map(position), let end = report.finalWALPosition {
            report.forks = [TimelineFork(parent: fork.timeline, child: end.timeline, lsn: fork.lsn)]
        }
        if let text = command["at"] { report.position = text == "none" ? nil : try position(text) }
        if let from = command["streaming"] {
            report.streaming = from != "none"
            report.streamingFrom = report.streaming ? "10.0.0.\(from):5433" : nil
            report.streamingName = command["as"] ?? "matriarch:a:1"
        }
        report.systemIdentifier = try optional("system") ?? report.systemIdentifier
        (report.version, report.upgrade) = (command["version"] ?? known.version, known.upgrade)
        if let step = command["stage"].flatMap(UpgradeFileState.Step.init) { report.upgrade?.step = step }
        report.foundingMarker = try optional("marker") ?? report.foundingMarker
        report.checkpointTimeline = try optional("checkpoint") ?? report.checkpointTimeline
        if let text = command["acks"] { report.standbys = try acknowledgements(text) }
        if let lsn = command["other-site"].flatMap({ LSN($0) }) {
            report.standbys.append(
                .init(name: "standby_site", state: "streaming", flushed: lsn, replayed: lsn, lagSeconds: 0))
        }
        if let word = command["follower"] { report.standbys.append(follower(word, at: report.position?.lsn)) }
        if let text = command["unusable"] { report.unusable = String(text.map { $0 == "_" ? " " : $0 }) }
        if let text = command["unpromotable"] {
            report.unpromotable = text == "none" ? nil : String(text.map { $0 == "_" ? " " : $0 })
            report.isKeptBehind = ["its_replay_is_paused", "its_replay_is_delayed"].contains(text)
        }
        if let text = command["replayed"] { report.replayed = LSN(text) }
        report.hasReplayedAll = command.has("exhausted")
        report.endInFiles = try command["in-files"].map(position)
        report.hasBacklog = command.has("backlog")
        (report.isReplayPaused, report.wasStartedPaused) = (
            command.has("paused"), command.has("started-paused")
        )
        report.awaitsLog = command.has("awaits-log")
        report.isBelowRequirements = command.has("below")
        report.hasDrifted = command.has("drifted")
        report.slotDigest = command["digest"] ?? report.slotDigest
        report.isReplayHeldUp = command.has("held-up")
        if let text = command["pending"] {
            report.pendingRestart = text == "none" ? [] : text.split(separator: ",").map(String.init)
        }
        if command.has("torn") { report.isTorn = true }
        report.isStopping = command.has("stopping")
        try describeFlaws(in: &report)
        return report
    }

    /// Of `unreplayable=2:0/900 [received|last-record]`, `ahead=3,4` and `origin=0/800`. Each holds for one
    /// report.
    private func describeFlaws(in report: inout PostgresReport) throws {
        report.timelinesAhead = names("ahead")?.compactMap { Timeline($0.name) } ?? []
        report.walOrigin = command["origin"].flatMap { LSN($0) }
        report.unreplayable = try command["unreplayable"].map(position).map {
            UnreplayableWAL(
                start: report.finalWALPosition ?? report.position ?? $0, end: $0,
                wasReceived: command.has("received"))
        }
        report.unreplayable?.mayBeTorn = command.has("last-record")
    }

    /// Of `slots=NAME:CONFIRMED:XMIN[:ERA]`, with `-` for a copy that is not proven; `slots=none` for an
    /// empty list. `era=` and `held=NODE:XMIN` make it a primary's.
    func slots() throws -> SlotReport? {
        guard let text = command["slots"] else { return nil }
        var report = SlotReport(era: command["era"])
        report.logical = try text.split(separator: ",").filter { $0 != "none" }.map { word in
            let parts = word.split(separator: ":").map(String.init)
            guard parts.count >= 3, let place = LSN(parts[1]), let xmin = TransactionID(parts[2]) else {
                throw ScriptError(place: command.place, problem: "'\(word)' is no slot such as app:0/500:40")
            }
            var slot = LogicalSlot(
                name: parts[0], database: "shop", plugin: "p", confirmed: place, catalogXmin: xmin)
            if parts.count > 3 { slot.copy = SlotCopyState(provenIn: parts[3] == "-" ? nil : parts[3]) }
            if command.has("synced") { slot.isSynced = true }
            return slot
        }
        report.oldestLog = command["oldest"].flatMap { LSN($0) }
        report.held = try (command["held"] ?? "").split(separator: ",").map { word in
            let parts = word.split(separator: ":").map(String.init)
            guard parts.count == 2, let xmin = TransactionID(parts[1]) else {
                throw ScriptError(place: command.place, problem: "'\(word)' is no holder such as b:40")
            }
            return RetainedCatalogXmin(slot: Member.slotName(for: MemberID(parts[0])), xmin: xmin)
        }
        return report
    }

    /// `b:0/500,c:0/400:catchup`: what valid standbys have on disk, and their walsender's state if they do
    /// not stream yet.
    private func acknowledgements(_ text: String) throws -> [StandbyProgress] {
        guard text != "none" else { return [] }
        return try text.split(separator: ",").map { part in
            let pieces = part.split(separator: ":")
            guard pieces.count > 1, let lsn = LSN(String(pieces[1])) else {
                throw ScriptError(place: command.place, problem: "'\(part)' is no word such as b:0/500")
            }
            return StandbyProgress(
                name: "matriarch:\(pieces[0]):1", state: pieces.count > 2 ? String(pieces[2]) : "streaming",
                flushed: lsn, replayed: lsn, lagSeconds: nil)
        }
    }

    private func follower(_ word: String, at end: LSN?) -> StandbyProgress {
        let (slot, lsn) = ("standby_far_1a2b", word == "streams" ? end : nil)
        return StandbyProgress(
            name: lsn == nil ? StandbySource.promotionNotice(ofSlot: slot) : slot, state: "streaming",
            flushed: lsn, replayed: lsn, lagSeconds: nil, slot: lsn == nil ? nil : slot)
    }

    func memberReport() throws -> MemberReport {
        let state = command["data"].flatMap { DataState(rawValue: $0) } ?? .valid
        var report = MemberReport(
            dataState: state, state: command.has("stopped") ? .stopped : .started, role: .replica,
            streaming: command.has("streaming"),
            frozenTerm: 0, agentVersion: command["release"] ?? "1")
        report.position = try command["at"].map(position)
        report.unfit = command["unfit"]
        if report.unfit != nil { report.unfitCode = .other }
        if command.has("chose-nothing") { report.chosenSettings = [] }
        if let key = command["chose"] { report.chosenSettings = [key] }
        report.systemIdentifier = try optional("system")
        report.upgrade = command["relinked"].map {
            StandbyUpgradeProgress(id: $0, isRelinked: true, failure: nil)
        }
        report.securityRevision = try optional("revision")
        report.archivedUpTo = try command["archived"].map(position)
        report.showsOwnCertificate = command["certificate"].map { $0 == "own" }
        report.unprotectedSlots = command["unprotected"].map { [$0] }
        report.heardSlots = command["heard-slots"].flatMap { UInt64($0) }
        report.asksToLoadSlots = command.has("asks-to-load") ? true : nil
        report.syncMilliseconds = try optional("sync-ms")
        report.replayed = try command["replayed"].map(position)?.lsn
        report.diskPercent = try optional("full")
        report.paths = command.has("paths") ? command.pathChecks : nil
        report.isProgressing = command.has("progressing") ? true : nil
        report.holdsReplacedData = command.has("holds-replaced") ? true : nil
        report.notReady =
            command.has("not-ready") ? [ReadinessFault(.start, "no start", remedy: "edit")] : nil
        if command.has("temporary") { report.notReady?[0].reasonCode = .temporary }
        return report
    }

    /// Each word names a check that fails until a restart; with `login` no client gets in.
    func proofs(at now: Instant) -> ReadinessReport {
        var report = ReadinessReport(takenAt: now)
        report.faults = command.words.compactMap(ReadinessCheck.init).map {
            ReadinessFault(
                $0, "\($0) fails", remedy: "restart", barsClients: $0 == .login, restartRepairs: true)
        }
        return report
    }
}

/// The people of the scripts: member x lives at 10.0.0.x in the region east.
enum Founders {
    static let clusterName = "herd"
    static let credentials = Credentials(
        operatorRole: "postgres", operatorPassword: "o", adminRole: "admin", replicationRole: "repl",
        replicationPassword: "r")

    static func member(_ id: MemberID) -> Member {
        Member(id: id, instance: "\(id)#1", address: "10.0.0.\(id)", region: "east")
    }

    static func settings(
        _ member: Member, seeds: [PeerAddress] = [], expected: Int? = nil
    ) -> NodeSettings {
        var settings = NodeSettings(
            member: member, clusterName: clusterName, seeds: seeds, bootstrapExpect: expected,
            primaryRegion: "east", lease: .seconds(1), heartbeat: nil, maximumLagOnFailover: 1 << 20,
            coldStartWait: .seconds(3), stopTimeout: .seconds(60), credentials: credentials,
            agentVersion: "1")
        settings.postgresMajor = 15
        settings.drainTimeout = .seconds(2)
        return settings
    }

    static func document(_ members: [Member]) -> ClusterDocument {
        let voters = members.filter { $0.region == "east" && !$0.tags.contains("nofailover") }.map(\.id)
        return ClusterDocument(
            clusterID: "herd-1", clusterName: clusterName, members: members, voters: Voters(voters),
            primaryRegion: "east", lease: .seconds(1), maximumLagOnFailover: 1 << 20,
            credentials: credentials)
    }

    static func proposal(by proposer: MemberID, of founders: [MemberID]) -> BootstrapProposal {
        BootstrapProposal(document: document(founders.map(member)), proposer: proposer)
    }
}
