import Backup
import Control
import Postgres
import Proxy
import Supervision

/// A question that one agent asks another, and that decides nothing.
///
/// It travels as its name and the question: a `PeerText` as its text, all else and answers as JSON.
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

/// A question that has a form of its own on the wire.
protocol PeerText: SendableMetatype {
    init?(_ text: String)
    var text: String { get throws }
}

extension String: PeerText { var text: String { self } }
extension SessionOrder: PeerText {}

protocol AnyPeerRequest: Sendable {
    var name: String { get }
    var types: [Any.Type] { get }
}

enum PeerRequests {
    static let events = PeerRequest<String, [LoggedEvent]>(text: "events")
    /// The peer answers at once, so the question takes only the round trip.
    static let clock = PeerRequest<String, ClockReading>(text: "clock")
    static let findings = PeerRequest<String, [Finding]>(text: "findings")
    /// The peer's checks, perhaps after a round of its readiness probe.
    static let checks = PeerRequest<String, [MemberCheck]>(text: "checks")
    /// Whether the peer's Postgres accepts these settings.
    static let trial = PeerRequest<SettingsProposal, SettingsTrial>("trial")
    /// The settings of the peer's Postgres.
    static let settings = PeerRequest<String, [MemberSetting]?>(text: "settings")
    /// Which unlogged relations a switchover from the peer's Postgres would reset.
    static let unlogged = PeerRequest<String, [String]?>(text: "unlogged")
    /// Whether the peer's Postgres accepts these access rules.
    static let access = PeerRequest<AccessPolicy, AccessTrial>("access")
    /// The sessions of the peer's Postgres, or the clients of its proxy.
    static let sessions = PeerRequest<String, SessionPage>(text: "sessions")
    /// An order for the peer's proxy. The answer is nil when the proxy gives none.
    static let keptSessions = PeerRequest<SessionOrder, SessionTally?>(text: "kept-sessions")
    static let accounts = PeerRequest<AccountHandler.Step, AccountProgress>(text: "accounts")
    static let repository = PeerRequest<RepositoryTrial, RepositoryTrial.Outcome>("repository")
    static let backup = PeerRequest<BackupHandler.Question, BackupProgress?>(text: "backup")
    /// Asks for a restore test by a ticket, or how far it has got.
    static let verify = PeerRequest<VerifyHandler.Ticket, VerifyNews>(text: "verify")
    /// Has the primary archive its newest WAL.
    static let restore = PeerRequest<String, RestoreHandler.Answer>(text: "restore")
    /// Asks a member to check a major upgrade, or for the result.
    static let upgradeCheck = PeerRequest<UpgradeHandler.Request, UpgradeHandler.Answer>("upgrade-check")
    /// A piece of what the primary of a major upgrade has packed for the standbys.
    static let upgradeFile = PeerRequest<CatalogArchivePiece, CatalogArchiveLink.Answer>("upgrade-file")
    /// Whether the reserve of a major upgrade would serve after a rollback.
    static let rollback = PeerRequest<String, SettingsTrial>(text: "rollback")

    static let all: [any AnyPeerRequest] = [
        events, clock, findings, checks, trial, settings, unlogged, access, sessions, accounts, repository,
        backup, verify, restore, upgradeCheck, upgradeFile, rollback, keptSessions,
    ]
}
