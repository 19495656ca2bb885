import Backup
import Control
import Postgres
import Proxy
import Supervision

/// A kind of request that one agent sends to another, outside the consensus protocol. No election or
/// promotion depends on these requests.
///
/// On the wire, a request is its name followed by the question. A question that conforms to `PeerText` is
/// sent as its `text`. Other questions, and all answers, are sent as JSON.
struct PeerRequest<Question, Answer: Codable>: AnyPeerRequest {
    let name: String
    let types: [Any.Type]
    let question: @Sendable (_ payload: String) -> Question?
    private let payload: @Sendable (Question) throws -> String

    init(_ name: String) where Question: Codable & SendableMetatype {
        (self.name, types) = (name, [Question.self, Answer.self])
        (question, payload) = ({ JSON.read(from: $0.utf8) }, { try JSON.text(of: $0) })
    }

    init(text name: String) where Question: PeerText {
        (self.name, types) = (name, [Answer.self])
        (question, payload) = ({ Question($0) }, { try $0.text })
    }

    func text(of question: Question) throws -> String {
        let payload = try payload(question)
        return payload.isEmpty ? name : "\(name) \(payload)"
    }
}

/// A question that defines its own text encoding for the wire, instead of being sent as JSON.
protocol PeerText: SendableMetatype {
    init?(_ text: String)
    var text: String { get throws }
}

extension String: PeerText { var text: String { self } }
extension ProxySessionCommand: PeerText {}

/// A `PeerRequest` without its generic parameters, so that all requests can be listed in one array.
protocol AnyPeerRequest: Sendable {
    var name: String { get }
    var types: [Any.Type] { get }
}

/// All the requests that agents send to each other outside the consensus protocol.
enum PeerRequests {
    static let events = PeerRequest<String, [LoggedEvent]>(text: "events")
    /// Requests the peer's wall-clock time. The peer answers immediately, so the request takes only the
    /// network round trip.
    static let clock = PeerRequest<String, ClockReading>(text: "clock")
    static let findings = PeerRequest<String, [DiagnosticFinding]>(text: "findings")
    /// Requests the results of the peer's checks. The question says whether the peer must first run its
    /// readiness probe.
    static let checks = PeerRequest<String, [MemberCheck]>(text: "checks")
    /// Asks whether the peer's Postgres accepts the proposed settings.
    static let trial = PeerRequest<SettingsProposal, SettingsTestResult>("trial")
    /// Requests the configuration parameters of the peer's Postgres.
    static let settings = PeerRequest<String, [MemberSetting]?>(text: "settings")
    /// Asks the primary what a switchover would destroy: unlogged relations, and work in progress.
    static let switchoverWarnings = PeerRequest<String, [String]?>(text: "unlogged")
    /// Asks whether the peer's Postgres accepts the proposed access rules (pg_hba.conf).
    static let access = PeerRequest<AccessPolicy, AccessRulesTestResult>("access")
    /// Requests one page of the backends of the peer's Postgres, or of the clients of the peer's proxy.
    static let sessions = PeerRequest<String, SessionListPage>(text: "sessions")
    /// Sends the peer's proxy a command about the client sessions that it moves to a new primary. The answer
    /// is nil if the proxy does not respond.
    static let keptSessions = PeerRequest<ProxySessionCommand, SessionTally?>(text: "kept-sessions")
    static let accounts = PeerRequest<AccountHandler.AccountRequestStep, AccountRequestReply>(
        text: "accounts")
    static let repository = PeerRequest<RepositoryAccessTest, RepositoryAccessTest.Outcome>("repository")
    static let backup = PeerRequest<BackupHandler.BackupPeerQuestion, BackupProgress?>(text: "backup")
    /// Starts a restore test on the peer. Repeating the request with the same ticket returns the test's
    /// progress.
    static let verify = PeerRequest<VerifyHandler.RestoreTestTicket, RestoreTestProgress>(text: "verify")
    /// Asks the primary to archive its newest WAL, in preparation for a restore.
    static let restore = PeerRequest<String, RestoreHandler.RestorePointReply>(text: "restore")
    /// Starts the peer's checks for a major upgrade. Repeating the same request returns the result once it is
    /// ready.
    static let upgradeCheck = PeerRequest<
        UpgradeHandler.UpgradeCheckRequest, UpgradeHandler.UpgradeCheckReply
    >("upgrade-check")
    /// Requests one chunk of the upgraded catalog files that the primary has packed for the standbys during a
    /// major upgrade.
    static let upgradeFile = PeerRequest<CatalogArchivePiece, CatalogArchiveLink.CatalogChunkReply>(
        "upgrade-file")
    /// Asks the standby that was kept on the old version during a major upgrade whether its Postgres could
    /// start after a rollback.
    static let rollback = PeerRequest<String, SettingsTestResult>(text: "rollback")
    /// Has the peer call its hook with a test alarm.
    static let hookTest = PeerRequest<String, HookTestResult>(text: "hook-test")
    /// Has the peer call its hook about an alarm of the asker. The answer says whether the call succeeded.
    static let hookCall = PeerRequest<DelegatedAlarmCall, Bool>("hook-call")

    static let all: [any AnyPeerRequest] = [
        events, clock, findings, checks, trial, settings, switchoverWarnings, access, sessions, accounts,
        repository,
        backup, verify, restore, upgradeCheck, upgradeFile, rollback, keptSessions, hookTest, hookCall,
    ]
}
