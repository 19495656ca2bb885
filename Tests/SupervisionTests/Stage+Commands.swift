import TestSupport

@testable import Consensus
@testable import Supervision

/// The vocabulary of the scripts.
extension Stage {
    func perform(_ command: ScriptCommand) throws {
        switch command.name {
        case "start": try start(command)
        case "hear": try hear(command)
        case "peer": try changePeer(command)
        case "lead": lead(command)
        case "guard": try changeGuard(command)
        case "postgres": try report(command)
        case "write": probe(command)
        case "health": try tellHealth(command)
        case "short", "crashed", "paths": try tellResources(command)
        case "proofs": feed(.readinessReported(Words(command).proofs(at: now)))
        case "done": try finish(command)
        case "progress": feed(.postgresProgress(orders.first?.job ?? 0, spaced(command.words[0])))
        case "disk": changeDisk(command)
        case "run":
            pass(try Words(command).duration(command.words.first ?? ""), hearing: command.has("hearing"))
        case "stop": feed(.requested(1, .stop))
        case "signal": feed(.requested(2, .signalSwitchover))
        case "switchover": feed(.requested(3, wish(command)))
        case "ask": feed(.requested(4, try wish(of: command)))
        case "reload": try reload(command)
        case "sample": sample(command)
        case "checks": showChecks()
        case "show": show()
        case "explain": explain()
        case "reason": say(node?.ownReport().reason ?? "none")
        case "proxies": try answerAsProxies(command)
        case "wal": upstreamWAL = UpstreamWAL(rawValue: command.bare.first ?? "") ?? .same
        case "namesake": meetNamesake(command)
        case "hung-write": beginHungWrite()
        default: try performAsPeer(command)
        }
    }

    private func performAsPeer(_ command: ScriptCommand) throws {
        let member = MemberID(command.bare.first ?? "")
        switch command.name {
        case "freeze":
            var leader = sender(member)
            leader.instance = command["instance"] ?? leader.instance
            deliver(.freeze(term: term(command)), from: leader)
        case "frozen": deliver(.frozen(try answer(command)), from: sender(member))
        case "released": try release(command, member)
        case "vote": ask(command, member)
        case "roll-call", "untouched": try rollCall(command, member)
        case "join": join(command, member)
        case "claim": claim(command, member)
        case "founder":
            let hello = BootstrapGreeting(
                member: Words(command).peer(member), expected: try command.number("expect"),
                isBlank: !command.has("not-blank"))
            deliver(.founder(hello), from: sender(member))
        case "proposal":
            let proposal = Founders.proposal(
                by: member, of: try command.value("of").split(separator: ",").map { MemberID(String($0)) })
            deliver(.foundingProposal(proposal), from: sender(member))
        case "grant":
            deliver(
                .foundingGrant(cluster: node?.bootstrap.grant?.document.clusterID ?? ""), from: sender(member)
            )
        case "told":
            let answer = JoinAnswer(refusal: nil, leaderAddress: nil, leaderPeerPort: nil)
            deliver(.joinAnswer(answer), from: sender(member))
        case "life":
            let life = StateSequence(
                began: try command.number("began"), reached: try command.number("reached"))
            lives[member] = (try Words(command).optional("nonce") ?? 7, life)
        case "rolled-back":
            let verdict = RollbackNotice(
                nonce: try Words(command).optional("nonce") ?? 5, reached: try command.number("reached"),
                isLed: command.has("led"), term: node?.term)
            deliver(.rolledBack(verdict), from: sender(member))
        case "copy": speakAsCopy(command, of: member)
        case "refused-as-copy": deliverDuplicateVerdict(command, from: member)
        case "forwarded": deliver(.command(id: 77, wish(command)), from: sender(member))
        case "forwarded-restart":
            deliver(.command(id: 77, .restartPostgres(node?.me ?? "")), from: sender(member))
        case "answered":
            let answer = CommandAnswer(verdict: .refused, reason: spaced(try command.value("refused")))
            deliver(.commandAnswer(id: try command.number("id"), answer), from: sender(member))
        default: throw command.unknown()
        }
    }

    // MARK: this machine

    private func start(_ command: ScriptCommand) throws {
        let words = Words(command)
        let me = MemberID(command.bare.first ?? "a")
        if command["members"] != nil { document = try words.document(nil) }
        var durable = DurableState(instance: command["instance"] ?? "\(me)#1", member: me)
        if let document, !command.has("bare") {
            let version = Version(term: document.primary?.epoch ?? 0, index: 1)
            durable.hard.term = try words.optional("term") ?? version.term
            durable.hard.accepted = Entry(version: version, document: document)
            durable.hard.committed = durable.hard.accepted
        }
        durable.data = try words.record()
        durable.sequence = try words.optional("sequence") ?? 0
        boot(durable, try words.settings(me, document), isSameBoot: !command.has("booted"))
    }

    private func boot(_ durable: DurableState, _ settings: NodeSettings, isSameBoot: Bool) {
        disk = durable
        (writes, orders, pending) = ([], [], [])
        guardian = nil
        node = Node(
            settings: settings, durable: durable, promise: nil, sameBoot: isSameBoot, nonce: 5, seed: 3,
            now: now, rules: table)
        feed(.tick)
    }

    /// Without a script: `me` finds its Postgres running as primary under `epoch`.
    func begin(as me: MemberID, with document: ClusterDocument, armed epoch: Term) {
        self.document = document
        var durable = DurableState(instance: "\(me)#1", member: me)
        durable.hard.term = epoch
        durable.hard.accepted = Entry(version: Version(term: epoch, index: 1), document: document)
        durable.hard.committed = durable.hard.accepted
        durable.data.state = .valid
        durable.data.intent = .primary(epoch: epoch)
        boot(durable, Founders.settings(Founders.member(me)), isSameBoot: true)
        guardian = GuardReport(
            epoch: epoch, deadline: now + .milliseconds(600), highestDisarmed: 0, isPostgresAlive: true)
        if let guardian { feed(.guardReported(guardian)) }
    }

    private func changeGuard(_ command: ScriptCommand) throws {
        if command.has("lost") {
            guardian = nil
            return feed(.guardLost)
        }
        if command.has("manual") { isGuardManual = true }
        if command.has("obeys") { isGuardManual = false }
        if command.has("stuck") { arePostgresProcessesStuck = true }
        guard command.has("alive") || command.has("dead") else { return }
        let words = Words(command)
        let validity = try command["for"].map(words.duration) ?? .zero
        var report = GuardReport(
            epoch: try words.optional("armed"), deadline: now + validity,
            highestDisarmed: try words.optional("spent") ?? guardian?.highestDisarmed ?? 0,
            isPostgresAlive: command.has("alive"))
        (report.isKillPending, report.wasKilled) = (command.has("doomed"), command.has("killed"))
        guardian = report
        feed(.guardReported(report))
    }

    private func report(_ command: ScriptCommand) throws {
        if !command.has("late") {
            postgres = try Words(command).report(from: postgres, at: now)
            return feed(.postgresReported(postgres))
        }
        // Taken before what is known by now.
        var old = try Words(command).report(from: postgres, at: now)
        old.takenAt = .zero
        feed(.postgresReported(old))
    }

    private func probe(_ command: ScriptCommand) {
        areWritesManual = true
        if command.has("passed") { feed(.writeProbed(now)) }
        if command.has("failed") { feed(.writeProbed(nil)) }
    }

    /// Nothing said: all is well. Free room is in MB.
    private func tellHealth(_ command: ScriptCommand) throws {
        let words = Words(command)
        var report = HealthReport(
            takenAt: now,
            connectionSilence: try command["session"].map(words.duration) ?? .zero,
            storageSilence: try command["disk"].map(words.duration) ?? .zero,
            storageError: command["error"].map(spaced), advice: command["advice"].map(spaced))
        report.logSilence = try command["log"].map(words.duration) ?? .zero
        report.syncMilliseconds = try words.optional("sync-ms")
        report.walFreeBytes = try words.optional("free").map { (megabytes: UInt64) in megabytes << 20 }
        report.disk = try words.optional("full").map { (percent: UInt64) in
            DiskUse(path: "/data", usedBytes: percent << 30, freeBytes: (100 - percent) << 30)
        }
        feed(.healthReported(report))
    }

    /// Ends the oldest order of the foreground, or with `background` of the background; what the report says
    /// then follows from the order, but for the words given.
    private func finish(_ command: ScriptCommand) throws {
        let wanted = command.has("background")
        let isMeant: (PostgresOperationKind) -> Bool = {
            if command.has("room") { return $0 == .makeRoom }
            if command.has("checkpoint") { return $0 == .checkpoint }
            if command["source"] != nil { return $0 == .surveySource }
            if command.has("upgrade") { return $0.lane == .upgrade }
            return command.has("archive") ? $0 == .archive : ($0.lane != .foreground) == wanted
        }
        guard let place = orders.firstIndex(where: { isMeant($0.order.kind) }) else {
            throw ScriptError(place: command.place, problem: "no such order is running")
        }
        let (job, order) = orders.remove(at: place)
        var result = PostgresOutcome.Result.done
        let didFail = command["failed"] != nil || command["impossible"] != nil
        if let reason = command["failed"] { result = .failed(spaced(reason)) }
        if let reason = command["impossible"] { result = .impossible(spaced(reason)) }
        if !didFail { succeed(order) }
        if case .configure(let configuration) = order, configuration.isPrimary, !didFail {
            result = .secured(at: postgres.position?.lsn ?? .zero)
        }
        if case .promote(let plan) = order, !didFail {
            let position = postgres.finalWALPosition ?? WALPosition(timeline: 1, lsn: .zero)
            let begin =
                try command["promoted"].map(Words(command).position)
                ?? WALPosition(timeline: plan.timeline, lsn: position.lsn)
            let parent = try Words(command).optional("parent") ?? position.timeline
            result = .promoted(TimelineFork(parent: parent, child: begin.timeline, lsn: begin.lsn))
            postgres.position = begin
            postgres.finalWALPosition = nil
        }
        postgres = try Words(command).report(from: postgres, at: now)
        tellGuardOfProcess(after: order, didFail: didFail)
        var outcome = PostgresOutcome(result: result, report: postgres, slots: try Words(command).slots())
        (outcome.archive, outcome.hasLostHold) = (archiveOutcome(command), command.has("hold-lost"))
        outcome.source = try Words(command).sourceView().map { compared($0, for: order) }
        outcome.diskSurvey = command["survey"].map { DiskSurvey(spaced($0), isMostlyLog: command.has("log")) }
        outcome.idleSessions = try Words(command).optional("idle") ?? 0
        outcome.freeSlots =
            try Words(command).optional("free-slots").map { [FreeConnectionSlots(count: $0)] } ?? []
        if command.has("fits") { outcome.fitsClone = true }
        pending.append(.postgresFinished(job, outcome))
        feed(.tick)
    }

    private func tellGuardOfProcess(after order: PostgresOperation, didFail: Bool) {
        guard !didFail, var report = guardian else { return }
        switch order {
        case .startStandby, .startPrimary: report.isPostgresAlive = true
        case .stop: report.isPostgresAlive = false
        default: return
        }
        if report != guardian { tellGuard(report) }
    }

    private func succeed(_ order: PostgresOperation) {
        switch order {
        case .initialize(let attempt, _):
            (postgres.state, postgres.foundingMarker, postgres.systemIdentifier) = (.stopped, attempt, 7)
        case .startStandby:
            (postgres.state, postgres.gate, postgres.finalWALPosition) = (.standby, .closed, nil)
        case .startPrimary: (postgres.state, postgres.finalWALPosition) = (.primary, nil)
        case .stop:
            (postgres.state, postgres.gate, postgres.finalWALPosition) = (
                .stopped, .closed, postgres.position
            )
            postgres.streaming = false
        case .freeze:
            (postgres.gate, postgres.finalWALPosition, postgres.streaming) = (
                .closed, postgres.position, false
            )
        case .follow(let upstream):
            (postgres.gate, postgres.finalWALPosition, postgres.streaming) = (.open, nil, true)
            postgres.streamingFrom = "\(upstream.address):\(upstream.port)"
            postgres.streamingName = upstream.applicationName
        case .promote: postgres.state = .primary

        case .clone(let plan): (postgres.state, postgres.systemIdentifier) = (.stopped, plan.systemIdentifier)
        case .rewind: (postgres.state, postgres.finalWALPosition) = (.stopped, nil)
        case .upgrade(let plan): succeed(plan)
        case .configure, .tendSlots, .fetchSlots, .checkpoint, .archive, .makeRoom, .fetchWAL, .surveySource,
            .clients, .compareWAL, .rereadWAL:
            break
        }
    }

    /// The new data of an upgrade has the system identifier 8.
    private func succeed(_ plan: UpgradeStepPlan) {
        func reach(_ step: UpgradeFileState.Step, system: UInt64? = 8) {
            postgres.upgrade = UpgradeFileState(
                id: plan.id, major: plan.programs.major, step: step, system: system)
        }
        switch plan.step {
        case .prepare: reach(.prepared, system: nil)
        case .convert: reach(.converted)
        case .relink: reach(.relinked)
        case .undo: reach(.begun, system: nil)
        case .install:
            reach(.installed)
            let start = WALPosition(timeline: 1, lsn: LSN(0x900_0000))
            (postgres.systemIdentifier, postgres.position, postgres.finalWALPosition) = (8, start, start)
        case .tidy: postgres.upgrade = nil
        case .tend: break
        }
    }

    private func beginHungWrite() {
        guard var record = node?.store.data else { return }
        record.copiesBegun = (record.copiesBegun ?? 0) + 1
        _ = node?.store.replace(record)
        feed(.tick)
    }

    private func changeDisk(_ command: ScriptCommand) {
        isDiskSlow = !command.has("fast")
        if let reason = command["refuses"] { return feed(.stateUnwritten(spaced(reason))) }
        if !isDiskSlow {
            if node?.store.isUnwritable == true { feed(.stateUnwritten(nil)) }
            finishWrites()
            feed(.tick)
        }
    }

    private func lead(_ command: ScriptCommand) {
        pass(.seconds(5), hearing: false) { self.node?.isLeader == true }
        if node?.isLeader != true { say("does not lead") }
    }

    private func reload(_ command: ScriptCommand) throws {
        guard let me = node?.me else { return }
        node?.reload(try Words(command).settings(me, document))
        feed(.tick)
    }

    private func sample(_ command: ScriptCommand) {
        let disk = CheckLine("disk", "as the script says", isPassing: !command.has("failing"))
        node?.handle(HealthCheckSample(takenAt: now, machine: [disk]))
    }

    private func showChecks() {
        guard let failing = node?.checks.failing(at: now) else { return }
        say("failing: \(failing.isEmpty ? "none" : failing.joined(separator: ", "))")
    }

    private func show() {
        guard let node else { return }
        let rule = node.decision.rule + (node.decision.reason.map { ": \($0)" } ?? "")
        say("term \(node.term), leader \(node.leader?.name ?? "none"), rule \(rule)")
        say(EffectText.text(node.store.data))
        if let document = node.document { say(EffectText.line(document)) }
        let status = node.status(at: now)
        if status.primary == node.settings.member.id.name {
            say(status.writable ? "writable" : "not writable: \(status.reason ?? "no reason")")
        }
    }

    private func explain() {
        guard let told = node?.explanation(at: now) else { return }
        say(told.summary)
        for reason in told.reasons { say("  \(reason)") }
        for blockage in told.blockages {
            say("  blocked: \(blockage.reason); to do: \(blockage.remedy ?? "wait")")
        }
        for member in told.members {
            let reasons = member.reasons.joined(separator: "; ")
            say("\(member.name) \(member.canLead ? "can" : "can't") lead: \(reasons) [\(member.rule ?? "-")]")
        }
        for loss in told.losses { say("without \(loss.lost.joined(separator: " or ")): \(loss.text)") }
    }

    // MARK: the others

    private func changePeer(_ command: ScriptCommand) throws {
        for name in (command.bare.first ?? "").split(separator: ",") {
            let member = MemberID(String(name))
            if command.has("silent") {
                answering[member] = nil
                continue
            }
            let report = try Words(command).memberReport()
            answering[member] = report
            votingElsewhere.remove(member)
            if command.has("votes-elsewhere") { votingElsewhere.insert(member) }
            guard node?.isLeader != true else { continue }
            // Known from the days when this node followed.
            node?.peers.heard(ReceivedMemberReport(member: member, report: report, at: now))
        }
    }

    func term(_ command: ScriptCommand) -> Term {
        command["term"].flatMap { Term($0) } ?? node?.term ?? 0
    }

    private func answer(_ command: ScriptCommand) throws -> FreezeAnswer {
        let words = Words(command)
        var verdict = FreezeAnswer.Verdict.noData
        if let text = command["at"] { verdict = .frozen(try words.position(text)) }
        if let text = command["pending"] { verdict = .pending(spaced(text)) }
        if let text = command["refused"] { verdict = .refused(spaced(text)) }
        var answer = FreezeAnswer(
            term: term(command), verdict: verdict,
            dataState: command["data"].flatMap { DataState(rawValue: $0) } ?? .valid,
            unpromotable: command["unpromotable"].map(spaced), isLastPrimary: command.has("last"),
            lastPrimary: try command["heard"].map(words.position))
        answer.system = try words.optional("system")
        answer.begunRecordEnd = command["begun-until"].flatMap { LSN($0) }
        answer.unreplayableUpTo = try command["unreplayable"].map(words.position)
        answer.isReset = command.has("reset") ? true : nil
        return answer
    }

    private func release(_ command: ScriptCommand, _ member: MemberID) throws {
        let final = try command["final"].map(Words(command).position)
        let word = LeaderWord(from: member, term: term(command), opened: false, repeatAt: now)
        var given = beacon(word, nil, final: final)
        given.slots = try Words(command).slots()
        deliver(.release(term: term(command)), from: member) { $0.beacon = given }
        if command.has("to-me") {
            deliver(.timeoutNow(TimeoutNow(term: term(command))), from: member) { $0.beacon = given }
        }
        feed(.tick)
    }

    private func ask(_ command: ScriptCommand, _ member: MemberID) {
        let request = VoteRequest(
            term: term(command), accepted: node?.hard.acceptedVersion ?? .none, releasedTerm: 0)
        deliver(.vote(request), from: member)
        feed(.tick)
    }

    private func join(_ command: ScriptCommand, _ member: MemberID) {
        let joining = Words(command).peer(member)
        var request = JoinRequest(
            member: joining, systemIdentifier: command["system"].flatMap { UInt64($0) })
        request.postgresMajor = command["postgres"].flatMap { Int($0) }
        deliver(
            .join(request),
            from: Sender(
                member: member, instance: joining.instance,
                nonce: command["nonce"].flatMap { UInt64($0) } ?? 7))
    }

    /// Scripts have no spaces inside a value.
    func spaced(_ text: String) -> String { String(text.map { $0 == "_" ? " " : $0 }) }
}
