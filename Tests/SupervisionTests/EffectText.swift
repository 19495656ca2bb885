import Consensus

@testable import Supervision

/// How effects look in scripts: one line each; nil for what only keeps the cluster together.
enum EffectText {
    static func line(_ effect: NodeEffect, now: Instant) -> String? {
        switch effect {
        case .persist, .storePromise, .connect: nil
        case .send(let envelope, let to): line(envelope).map { "→ \(text(to)): \($0)" }
        case .armGuard(let epoch, let deadline, let suspends):
            "guard: arm epoch \(epoch) for \((deadline - now).milliseconds) ms"
                + (suspends ? ", then suspend" : "")
        case .disarmGuard(let epoch): "guard: disarm epoch \(epoch)"
        case .killPostgres(let reason): "guard: kill, \(reason)"
        case .postgres(_, let order): "postgres: \(text(order))"
        case .orderProxies(let order):
            "proxies of \(names(order.members)): \(order.step), within \(order.timeout.milliseconds) ms"
                + (order.slots.map { ", spare slots \($0.map(\.count))" } ?? "")
        case .cancelOrder(let job): "cancel order \(job)"
        case .route(.primary(let epoch, let host, _, _)): "route: \(host), epoch \(epoch)"
        case .route(.stay(let epoch, let host, _, _, _)):
            "route: hold new clients, epoch \(epoch) stays at \(host)"
        case .route(.hold(let reason, _)): "route: hold, \(reason)"
        case .answer(let request, let answer): "answer \(request): \(text(answer))"
        case .record(let event):
            "event \(event.kind) (\(event.level.rawValue)): \(event.text)" + phases(of: event)
        case .exit: "exit"
        case .startOver(let data, let origin):
            "start over as a new instance of \(origin.cluster), data \(data.rawValue)"
        }
    }

    static func text(_ destination: MessageDestination) -> String {
        switch destination {
        case .member(let member): member.name
        case .channel(let channel): "channel \(channel)"
        case .everyone: "everyone"
        }
    }

    static func line(_ envelope: PeerMessage) -> String? {
        switch envelope.body {
        case .consensus(.timeoutNow(let request)):
            "campaign now, term \(request.term)" + (envelope.beacon?.final.map { ", final \($0)" } ?? "")
        case .consensus(.release(let term)): "released term \(term)"
        case .consensus: nil
        case .freeze(let term): "freeze for term \(term)"
        case .frozen(let answer): "frozen for term \(answer.term): \(text(answer))"
        case .join(let request): "may \(request.member.id) (\(request.member.instance)) join?"
        case .joinAnswer(let answer):
            "join: \(answer.refusal ?? "asked"), leader \(answer.leaderAddress ?? "unknown")"
        case .founder(let hello): "founder of \(hello.expected)" + (hello.isBlank ? "" : ", not blank")
        case .foundingProposal(let proposal):
            "found \(proposal.document.clusterID) with \(names(proposal.founders)),"
                + " voters \(names(proposal.document.voters.current))?"
        case .foundingGrant(let cluster): "agree to \(cluster)"
        case .rolledBack(let verdict): "you were at state \(verdict.reached) before"
        case .command(let id, _): "command \(id)"
        case .commandAnswer(let id, let answer): "command \(id) \(text(answer))"
        case .news where envelope.claim != nil:
            "is at \(envelope.claim?.member.address ?? ""), bound to \(envelope.claim?.agents ?? [])"
        case .news where envelope.duplicate != nil:
            "you are a copy of \(envelope.duplicate?.original.host ?? "")"
        case .news: envelope.rollCall.map { $0.accepted.map { "untouched, with \($0)" } ?? "roll call" }
        case .question, .reply: nil
        }
    }

    private static func text(_ answer: FreezeAnswer) -> String {
        let verdict =
            switch answer.verdict {
            case .frozen(let position): "ends at \(position)"
            case .pending(let why): "pending, \(why)"
            case .noData: "no data"
            case .refused(let why): "refused, \(why)"
            }
        return verdict + (answer.unpromotable.map { ", unpromotable: \($0)" } ?? "")
            + (answer.isLastPrimary ? ", last primary" : "")
            + (answer.lastPrimary.map { ", heard the primary at \($0)" } ?? "")
    }

    static func text(_ answer: CommandAnswer) -> String {
        answer.verdict.rawValue + (answer.reason.map { ": \($0)" } ?? "")
            + (answer.target.map { " (target \($0))" } ?? "")
            + (answer.without.map { $0.isEmpty ? "" : " without \(names($0))" } ?? "")
    }

    static func text(_ order: PostgresOperation) -> String {
        switch order {
        case .initialize(let attempt, _): "initialize for attempt \(attempt)"
        case .startStandby, .startPrimary: order.name
        case .stop(let bound, let drain, let dispensable, let successor, _):
            "stop within \(bound.milliseconds) ms"
                + (drain > .zero ? ", draining for \(drain.milliseconds) ms" : "")
                + (successor.map {
                    ", flushing to \($0.standby)\($0.isRequired ? ", which must succeed" : "")"
                } ?? "")
                + (dispensable.isEmpty ? "" : ", leaving behind \(dispensable.joined(separator: ","))")
        case .freeze: order.name
        case .checkpoint(_, let warming): order.name + (warming.map { ", warming \($0.member)" } ?? "")
        case .follow(let upstream):
            "follow \(upstream.member) on timeline \(upstream.timeline) as \(upstream.applicationName)"
        case .promote(let plan):
            "promote on timeline \(plan.timeline), skip \(plan.skip)"
                + (plan.slots.map { ", slots \($0.report.logical.map { "\($0.name) at \($0.confirmed)" })" }
                    ?? "")
        case .clone(let plan): "clone \(plan.source.member) as \(plan.source.applicationName)"
        case .rewind(let plan):
            "rewind to \(plan.source.member) as \(plan.source.applicationName), \(plan.divergence);"
                + " siblings \(names(plan.siblings.map(\.member)))"
        case .tendSlots(let care): text(care)
        case .archive(let plan): "archive from \(plan.from?.description ?? "the hold")"
        case .makeRoom(let plan):
            "make room on \(plan.path)" + (plan.checkpoints ? ", checkpoint" : "")
                + (plan.onlyWriter.map { ", only \($0) writes" } ?? "")
        case .upgrade(let plan): "\(order.name) for \(plan.programs.major)"
        case .fetchWAL(let plan): "fetch WAL from \(plan.end) to \(plan.oldest)"
        case .surveySource(let plan): plan.purpose == .partner ? "ask the partner" : "survey the source"
        case .rereadWAL(let timeline, let forks):
            "reread the WAL of timeline \(timeline)" + forks.map { ", cut at \($0)" }.joined()
        case .compareWAL(let plan): "compare the WAL up to \(plan.own) with \(plan.upstream.member)"
        case .clients(.drain(let limit)): "drain for \(limit.milliseconds) ms"
        case .clients(let step): "clients: \(step)"
        case .fetchSlots(let plan): "fetch slots \(plan.slots) from \(plan.source.member)"
        case .configure(let configuration):
            "configure as \(configuration.isPrimary ? "primary" : "standby"),"
                + " slots \(configuration.slots.map { String($0.dropFirst(10).prefix(1)) })"
                + standbys(configuration) + (configuration.isReadOnly ? ", read-only" : "")
                + (configuration.savesSpace ? ", saving space" : "")
                + (configuration.replayDelay == .zero ? ", without delay" : "")
        }
    }

    private static func text(_ care: SlotMaintenancePlan) -> String {
        let physical = care.physical.map { EffectText.text($0) }
        let moves = care.advance.map { "\($0.slot) to \($0.to)" } + care.drop.map { "drop \($0)" }
        let marks = care.marks.map { "\($0.slot) \($0.provenIn.map { "proven in \($0)" } ?? "unproven")" }
        return "tend slots \(physical)" + (moves + marks).map { ", \($0)" }.joined()
            + (care.renewsFeedback ? ", renew the feedback" : "") + text(care.archiveHold)
    }

    private static func text(_ hold: ArchiveWALRetention?) -> String {
        guard case .keep(let from) = hold else { return "" }
        return ", hold WAL" + (from.map { " from \($0)" } ?? "")
    }

    private static func standbys(_ configuration: ManagedConfiguration) -> String {
        guard configuration.isPrimary else { return "" }
        return switch configuration.synchronousStandbys {
        case .none: ""
        case .placeholder: ", commits wait"
        case .any(let needed, let names): ", commits wait for \(needed) of \(names.joined(separator: ","))"
        }
    }

    private static func text(_ rule: SyncQuorum.SyncSet) -> String {
        "\(rule.acknowledgements) of \(names(rule.members))"
    }

    private static func text(_ goal: PhysicalSlotTarget) -> String {
        let place = goal.reached.map { "to \($0)" } ?? "stays"
        return "\(goal.slot.dropFirst(10).prefix(1)) \(place)"
    }

    private static func phases(of event: EventRecord) -> String {
        if event.phases.isEmpty { return "" }
        let texts = event.phases.map { "\($0.name) \(Int($0.milliseconds)) ms" }
        return " [\(texts.joined(separator: ", "))]"
    }

    /// The document in a line: what scripts change, and what rules look at.
    static func line(_ document: ClusterDocument) -> String {
        var words: [String] = []
        if let primary = document.primary {
            let status = document.currentLineage?.status.rawValue ?? "unknown"
            words.append(
                "primary \(primary.member) epoch \(primary.epoch) timeline \(primary.timeline) \(status)")
        }
        words.append("voters \(names(document.voters.current))")
        if let next = document.voters.next { words.append("→ \(names(next))") }
        let others = document.members.filter { !document.voters.contains($0.id) }
        if !others.isEmpty { words.append("learners \(names(others.map(\.id)))") }
        let leaving = document.members.filter(\.isLeaving).map(\.id)
        if !leaving.isEmpty { words.append("leaving \(names(leaving))") }
        let mute = document.members.filter { $0.ballot == .never }.map(\.id)
        if !mute.isEmpty { words.append("voteless \(names(mute))") }
        if !document.removed.isEmpty { words.append("removed \(names(document.removed.map(\.id)))") }
        let returned = document.members.filter { $0.incarnation > 1 }
        for member in returned { words.append("\(member.id)×\(member.incarnation)") }
        let copies = document.members.filter { $0.copiesAsked > 0 }
        for member in copies { words.append("copy \(member.copiesAsked) of \(member.id)") }
        if document.durability.mode != .off {
            let next = document.durability.next.map { " → \(text($0))" } ?? ""
            words.append("\(document.durability.mode.rawValue) \(text(document.durability.current))\(next)")
        }
        if document.generation > 1 { words.append("generation \(document.generation)") }
        if document.primaryRegion != "east" { words.append("in \(document.primaryRegion)") }
        for word in document.overrides {
            words.append("\(word.isPending ? "by" : "once by") the word of \(word.by)")
            if let target = word.target { words.append("for \(target)") }
        }
        if let pause = document.pause {
            words.append("paused" + (pause.milliseconds.map { " for \($0) ms" } ?? ""))
        }
        if let disk = document.fullDisk { words.append("read-only for \(disk.member)") }
        if let upgrade = document.upgrade { words.append("upgrade \(upgrade.id) \(upgrade.phase.rawValue)") }
        if !document.relays.isEmpty { words.append("relayed by \(names(document.relays))") }
        if let wish = document.switchover { words.append("switchover \(wish.from)→\(wish.target)") }
        if let loan = document.loan { words.append("vote lent to \(loan.target) by \(names(loan.before))") }
        if document.primaryRegion != "east" { words.append("led from \(document.primaryRegion)") }
        if let founding = document.founding, document.systemIdentifier == nil {
            words.append("founding \(founding.attempt) by \(founding.member)")
        }
        return words.joined(separator: " ")
    }

    static func names(_ members: [MemberID]) -> String { members.map(\.name).joined(separator: ",") }

    static func text(_ record: LocalDataRecord) -> String {
        let intent =
            switch record.intent {
            case .standby: "standby"
            case .founding(let attempt): "founding \(attempt)"
            case .promoting(let epoch, let timeline): "promoting \(epoch) to \(timeline)"
            case .primary(let epoch): "primary \(epoch)"
            }
        let lost = record.lostBranches.map { ", left behind on \($0.map(\.timeline))" } ?? ""
        return "data \(record.state.rawValue), frozen \(record.frozenTerm), intent \(intent)\(lost)"
            + (record.unproven == nil ? "" : ", WAL unproven")
    }
}
