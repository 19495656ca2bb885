import Backup
import Control
import Postgres
import Supervision

/// A question that one agent asks another, and that decides nothing.
///
/// It travels as its name and the question: a `String` as it is, anything else as JSON. The answer is JSON.
struct PeerRequest<Question: Codable, Answer: Codable>: AnyPeerRequest {
    let name: String
    var types: [Any.Type] { [Question.self, Answer.self] }

    init(_ name: String) { self.name = name }

    func text(of question: Question) throws -> String {
        let payload = try question as? String ?? JSON.text(of: question)
        return payload.isEmpty ? name : "\(name) \(payload)"
    }

    func question(in payload: String) -> Question? { payload as? Question ?? JSON.read(from: payload.utf8) }
}

protocol AnyPeerRequest: Sendable {
    var name: String { get }
    var types: [Any.Type] { get }
}

enum PeerRequests {
    static let events = PeerRequest<String, [LoggedEvent]>("events")
    /// The peer answers at once, so the question takes only the round trip.
    static let clock = PeerRequest<String, ClockReading>("clock")
    static let findings = PeerRequest<String, [Finding]>("findings")
    /// The peer's checks, perhaps after a round of its readiness probe.
    static let checks = PeerRequest<String, [MemberCheck]>("checks")
    /// Whether the peer's Postgres accepts these settings.
    static let trial = PeerRequest<SettingsProposal, SettingsTrial>("trial")
    /// The settings of the peer's Postgres.
    static let settings = PeerRequest<String, [MemberSetting]?>("settings")
    /// Which unlogged relations a switchover from the peer's Postgres would reset.
    static let unlogged = PeerRequest<String, [String]?>("unlogged")
    /// Whether the peer's Postgres accepts these access rules.
    static let access = PeerRequest<AccessPolicy, AccessTrial>("access")
    /// The sessions of the peer's Postgres, or the clients of its proxy.
    static let sessions = PeerRequest<String, SessionPage>("sessions")
    /// A `SessionOrder` for the peer's proxy, and its `SessionTally`; nil when the proxy does not answer.
    static let keptSessions = PeerRequest<String, String?>("kept-sessions")
    /// An `AccountStep` or a `RelayStep` for the primary's agent.
    static let accounts = PeerRequest<String, AccountProgress>("accounts")
    static let repository = PeerRequest<RepositoryTrial, RepositoryTrial.Outcome>("repository")
    /// Asks the primary's agent for a backup, or how far one has got; or has it read the repository.
    static let backup = PeerRequest<String, BackupProgress?>("backup")
    /// Asks for a restore test by a ticket, or how far it has got.
    static let verify = PeerRequest<String, VerifyNews>("verify")
    /// Has the primary archive its newest WAL.
    static let restore = PeerRequest<String, RestoreHandler.Answer>("restore")
    /// Asks a member to check a major upgrade, or for the result.
    static let upgradeCheck = PeerRequest<UpgradeHandler.Request, UpgradeHandler.Answer>("upgrade-check")
    /// A piece of what the primary of a major upgrade has packed for the standbys.
    static let upgradeFile = PeerRequest<CatalogArchivePiece, CatalogArchiveLink.Answer>("upgrade-file")
    /// Whether the reserve of a major upgrade would serve after a rollback.
    static let rollback = PeerRequest<String, SettingsTrial>("rollback")

    static let all: [any AnyPeerRequest] = [
        events, clock, findings, checks, trial, settings, unlogged, access, sessions, accounts, repository,
        backup, verify, restore, upgradeCheck, upgradeFile, rollback, keptSessions,
    ]
}
