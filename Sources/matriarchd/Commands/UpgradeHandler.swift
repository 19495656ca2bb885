import Config
import Consensus
import Control
import FoundationEssentials
import Platform
import Postgres
import Supervision

/// `upgrade`: has every member with Postgres make its check and gathers the results, or hands the request to
/// the node. Also makes the checks that this member is asked for, one at a time.
final class UpgradeHandler {
    private static let pollInterval = Duration.milliseconds(500)
    /// A member that leaves so many questions in a row unanswered is lost.
    private static let mostSilences = 8

    struct Request: Codable, Equatable, Sendable {
        let ticket: String
        let major: Int
        let programs: String?
        /// The member that also rehearses.
        let primary: MemberID
    }

    struct Answer: Codable {
        /// Nil while the member works, on this request or on an earlier one.
        var report: UpgradeReport?
    }

    /// One command's round of the members.
    private struct Errand {
        let request: Request
        let call: ControlCall
        /// The members without a result, each with its unanswered questions in a row.
        var silences: [MemberID: Int]
        var report = UpgradeReport()

        mutating func take(_ result: UpgradeReport, from member: MemberID) {
            silences[member] = nil
            report.seconds = result.seconds ?? report.seconds
            for var finding in result.findings {
                finding.node = member.name
                report.findings.append(finding)
            }
        }
    }

    private let node: any NodeView
    private let loop: EventLoop
    private let peers: PeerQuestions
    let parcels: ParcelLink
    private var isBusy = false
    /// The newest last. Two commands at once must each find their own.
    private var results: [(request: Request, report: UpgradeReport)] = []

    init(node: any NodeView, loop: EventLoop, peers: PeerQuestions) {
        (self.node, self.loop, self.peers) = (node, loop, peers)
        parcels = ParcelLink(node: node, loop: loop, peers: peers)
        removeLeftovers()
    }

    private var me: MemberID { node.settings.member.id }

    func take(_ call: ControlCall) {
        let (majors, programs) = (UpgradeCheck.majors, call.arguments["bin-directory"])
        guard let major = call.arguments["to"].flatMap({ Int($0) }), majors.contains(major) else {
            return call.fail(
                .usage, "--to must name a major version of PostgreSQL, up to \(majors.upperBound)")
        }
        guard programs?.hasPrefix("/") ?? true else {
            return call.fail(.usage, "--bin-directory must be an absolute path")
        }
        guard call.arguments["dry-run"] != nil else {
            // The command line asks for the plan, and then again with `yes`.
            let isPlan = call.arguments["yes"] == nil
            return call.submit(
                .upgrade(request: .begin(major: major, programs: programs, dryRun: isPlan)))
        }
        if let unfinished = node.document?.unfinishedUpgrade { return call.fail(.refused, unfinished) }
        guard let document = node.document, let primary = node.openPrimary else {
            return call.fail(.tryAgain, "the cluster has no primary now: see `matriarch status`")
        }
        let request = Request(ticket: SecureRandom.key(), major: major, programs: programs, primary: primary)
        let members = document.members.filter { $0.kind == .data }.map { ($0.id, 0) }
        var errand = Errand(request: request, call: call, silences: Dictionary(members) { $1 })
        for line in node.status().members where !line.reachable && errand.silences[MemberID(line.name)] != nil
        {
            let away = Finding(
                .warning, "upgrade", "it is away, so it is not checked, and is cloned when it returns",
                remedy: "install PostgreSQL \(major) there before it returns")
            errand.take(UpgradeReport(findings: [away]), from: MemberID(line.name))
        }
        do {
            pursue(errand, asking: String(decoding: try ControlCall.json(request), as: UTF8.self))
        } catch { call.fail(.refused, "\(error)") }
    }

    private func pursue(_ errand: Errand, asking text: String) {
        peers.ask(.upgradeCheck, about: text, only: errand.silences.keys.sorted()) { [self] answers, _ in
            var errand = errand
            for (member, silences) in errand.silences {
                let said = answers.first { $0.member == member }.flatMap {
                    try? JSONDecoder().decode(Answer.self, from: Data($0.text.utf8))
                }
                let answer = member == me ? work(on: errand.request) : said
                errand.silences[member] = answer == nil ? silences + 1 : 0
                if let report = answer?.report {
                    errand.take(report, from: member)
                } else if answer == nil, silences >= Self.mostSilences {
                    let lost = Finding(
                        .alarm, "upgrade", "its agent does not answer",
                        remedy: "start it, or upgrade Matriarch there")
                    errand.take(UpgradeReport(findings: [lost]), from: member)
                }
            }
            guard errand.silences.isEmpty else {
                loop.at(BootClock.now() + Self.pollInterval.nanoseconds) { self.pursue(errand, asking: text) }
                return
            }
            errand.report.findings.sort { $0.node < $1.node }
            errand.call.reply(errand.report)
        }
    }

    // MARK: this member's checks

    func answerPeer(_ matter: String, _ say: (String) -> Void) {
        guard let request = try? JSONDecoder().decode(Request.self, from: Data(matter.utf8)),
            let json = try? ControlCall.json(work(on: request))
        else { return }
        say(String(decoding: json, as: UTF8.self))
    }

    private func work(on request: Request) -> Answer {
        if let result = results.first(where: { $0.request == request }) {
            return Answer(report: result.report)
        }
        if isBusy { return Answer() }
        let (instance, rehearses) = (node.configuration.postgresInstance, request.primary == me)
        let check = UpgradeCheck(
            instance, hasBackups: node.document?.backup != nil, diskLimit: node.document?.diskReadOnlyAt)
        do {
            try begin({ check.run(to: request.major, programs: request.programs, rehearses: rehearses) }) {
                self.results = self.results.suffix(7) + [(request, $0)]
            }
            return Answer()
        } catch { return Answer(report: UpgradeReport(findings: [Finding(.alarm, "upgrade", "\(error)")])) }
    }

    private func removeLeftovers() {
        let check = UpgradeCheck(node.configuration.postgresInstance)
        guard check.hasLeftovers else { return }
        let warn: @Sendable (any Error) -> Void = {
            Log.warning("the files of an upgrade's rehearsal can't be removed", [("error", "\($0)")])
        }
        do {
            try begin({ do { try check.removeLeftovers() } catch { warn(error) } }) { _ in }
        } catch { warn(error) }
    }

    private func begin<Result: Sendable>(
        _ work: @escaping @Sendable () -> Result, then done: @escaping (Result) -> Void
    ) throws {
        let worker = try WorkerThread(name: "upgrade", loop: loop, capacity: 1)
        defer { worker.stop(join: false) }
        try worker.submit(work) { result in
            self.isBusy = false
            done(result)
        }
        isBusy = true
    }
}
