import Config
import Consensus
import Control
import Platform
import Postgres
import Supervision

/// Handles `matriarch upgrade`. For a dry run, it asks every data member to check the major upgrade, and
/// collects the results. Otherwise it submits the upgrade to the node. This class also runs this member's own
/// checks, one at a time.
final class UpgradeHandler: PeerService {
    private static let pollInterval = Duration.milliseconds(500)
    /// The number of consecutive unanswered polls that are tolerated before a member's check counts as
    /// failed.
    private static let mostSilences = 8

    /// A request to check an upgrade to the Postgres version `major`. The random `ticket` identifies the
    /// command that polls for the result.
    struct UpgradeCheckRequest: Codable, Equatable, Sendable {
        let ticket: String
        let major: Int
        let programs: String?
        /// The primary, which rehearses the upgrade in addition to running the checks.
        let primary: MemberID
    }

    /// A member's reply to a poll for the result of its check.
    struct UpgradeCheckReply: Codable {
        /// The result of the check; nil while the member is still working on this request or an earlier one.
        var report: UpgradeCheckReport?
    }

    let catalogArchives: CatalogArchiveLink
    private let limit = BackgroundJob.ConcurrencyLimit(1)
    /// The results of the most recent checks, with the newest last. Several are kept, so that concurrent
    /// commands each find their own result.
    private var results: [(request: UpgradeCheckRequest, report: UpgradeCheckReport)] = []

    override init(node: any NodeView, loop: EventLoop, peers: PeerRequestDispatcher) {
        catalogArchives = CatalogArchiveLink(node: node, loop: loop, peers: peers)
        super.init(node: node, loop: loop, peers: peers)
        peers.serve(PeerRequests.upgradeCheck) { [unowned self] request, reply in reply(work(on: request)) }
        removeLeftovers()
    }

    func handle(_ call: ControlCall) {
        let (majors, programs) = (UpgradeCheck.majors, call.arguments[.binDirectory])
        let newest = node.configuration.allowNewerPostgres == .on ? 99 : majors.upperBound
        guard let major = call.arguments[.to].flatMap({ Int($0) }), majors.lowerBound...newest ~= major
        else {
            return call.fail(
                .usage,
                "--to must name a major version of PostgreSQL, up to \(majors.upperBound). To try a "
                    + "newer one, set allow_newer_postgres = on on every member")
        }
        guard programs?.hasPrefix("/") ?? true else {
            return call.fail(.usage, "--bin-directory must be an absolute path")
        }
        guard call.arguments[.dryRun] != nil else {
            // The command-line tool first requests only the plan, and then repeats the request with `yes` to
            // begin the upgrade.
            let isPlan = call.arguments[.yes] == nil
            return call.submit(.upgrade(request: .begin(major: major, programs: programs, dryRun: isPlan)))
        }
        if let unfinished = node.document?.unfinishedUpgrade { return call.fail(.refused, unfinished) }
        // A standby cluster has no primary and does not rehearse the upgrade, so this node's name serves as a
        // placeholder.
        guard let primary = node.document?.followsSource == true ? node.me : node.openPrimary else {
            return call.fail(.tryAgain, "the cluster has no primary now: see `matriarch status`")
        }
        let request = UpgradeCheckRequest(
            ticket: SecureRandom.key(), major: major, programs: programs, primary: primary)
        check(request) { call.reply($0) }
    }

    /// Polls all data members until each has finished its check, and merges their findings into one report.
    private func check(_ request: UpgradeCheckRequest, _ done: @escaping (UpgradeCheckReport) -> Void) {
        let (members, unreachable) = (node.dataMembers, node.status().members.filter { !$0.reachable })
        var (report, left) = (UpgradeCheckReport(), members.count)
        func take(_ result: UpgradeCheckReport, from member: MemberID) {
            report.seconds = result.seconds ?? report.seconds
            for var finding in result.findings {
                finding.node = member.name
                report.findings.append(finding)
            }
            left -= 1
            guard left == 0 else { return }
            report.findings.sort { $0.node < $1.node }
            done(report)
        }
        let away = DiagnosticFinding(
            .warning, "upgrade",
            "this member is unreachable, so it is not checked; it will be cloned again "
                + "when it returns",
            remedy: "install PostgreSQL \(request.major) on that member before it returns")
        let lost = DiagnosticFinding(
            .alarm, "upgrade", "its agent does not answer",
            remedy: "start matriarchd on that member, or upgrade Matriarch there")
        for member in members {
            if unreachable.contains(where: { $0.name == member.name }) {
                take(UpgradeCheckReport(findings: [away]), from: member)
                continue
            }
            peers.poll(PeerRequests.upgradeCheck, next: { (member, request) }) { answer, silences in
                guard answer?.report != nil || silences > Self.mostSilences else { return Self.pollInterval }
                take(answer?.report ?? UpgradeCheckReport(findings: [lost]), from: member)
                return nil
            }
        }
    }

    // MARK: this member's checks

    private func work(on request: UpgradeCheckRequest) -> UpgradeCheckReply {
        if let result = results.first(where: { $0.request == request }) {
            return UpgradeCheckReply(report: result.report)
        }
        if limit.isReached { return UpgradeCheckReply() }
        let (instance, rehearses) = (node.configuration.postgresInstance, request.primary == node.me)
        let check = UpgradeCheck(
            instance, hasBackups: node.document?.backup != nil, diskLimit: node.document?.diskReadOnlyAt)
        let isCloned = node.document?.followsSource == true
        BackgroundJob("upgrade", on: loop).run(limit: limit) {
            isCloned
                ? check.runForClone(to: request.major, programs: request.programs)
                : check.run(to: request.major, programs: request.programs, rehearses: rehearses)
        } then: { [self] result in
            let report = result.get {
                UpgradeCheckReport(findings: [DiagnosticFinding(.alarm, "upgrade", "\($0)")])
            }
            results = results.suffix(7) + [(request, report)]
        }
        return UpgradeCheckReply()
    }

    private func removeLeftovers() {
        let check = UpgradeCheck(node.configuration.postgresInstance)
        guard check.hasLeftovers else { return }
        BackgroundJob("upgrade", on: loop).run(limit: limit, { try check.removeLeftovers() }) {
            $0.get {
                Log.warning("the temporary files of an upgrade check can't be removed", [("error", "\($0)")])
            }
        }
    }
}
