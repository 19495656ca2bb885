import Consensus
import Control
import FoundationEssentials
import Proxy
import Supervision

/// Answers the questions that other members ask through their `PeerQuestions`.
final class PeerQuestionHandler {
    private let node: any NodeView
    private let sender: EnvelopeSender
    private let journal: EventJournal
    private let doctor: Doctor
    private let settings: SettingsHandler
    private let inquiries: Inquiries
    private let proxyHandler: ProxyQuestionHandler
    private let access: AccessHandler
    private let sessions: SessionsHandler
    private let accounts: AccountHandler
    private let backups: Backups
    private let upgrade: UpgradeHandler
    private let rollback: RollbackHandler
    private let checks: ChecksHandler

    init(
        node: any NodeView, sender: EnvelopeSender, journal: EventJournal, doctor: Doctor,
        settings: SettingsHandler, inquiries: Inquiries, proxyHandler: ProxyQuestionHandler,
        access: AccessHandler, sessions: SessionsHandler, accounts: AccountHandler, backups: Backups,
        upgrade: UpgradeHandler, rollback: RollbackHandler, checks: ChecksHandler
    ) {
        self.node = node
        self.sender = sender
        self.journal = journal
        self.doctor = doctor
        self.settings = settings
        self.inquiries = inquiries
        self.proxyHandler = proxyHandler
        (self.access, self.sessions, self.accounts) = (access, sessions, accounts)
        (self.backups, self.upgrade, self.rollback, self.checks) = (backups, upgrade, rollback, checks)
    }

    func answer(_ id: UInt64, _ text: String, from asker: Sender, on channel: Channel?) {
        guard let channel,
            node.document?.instance(of: asker.member) == asker.instance
        else { return }
        let parts = text.split(separator: " ", maxSplits: 1)
        let matter = parts.count == 2 ? String(parts[1]) : ""
        let say: (String) -> Void = { [weak self] in self?.reply(id, text: $0, on: channel) }
        switch parts.first.flatMap({ PeerQuestions.Question(rawValue: String($0)) }) {
        case .events: reply(id, Array(journal.newest.suffix(PeerQuestions.eventLimit)), on: channel)
        case .clock: reply(id, ClockReading(), on: channel)
        case .findings: doctor.examineNode { [weak self] in self?.reply(id, $0, on: channel) }
        case .checks: checks.answerPeer(matter) { [weak self] in self?.reply(id, $0, on: channel) }
        case .trial:
            guard let proposal = SettingsProposal(json: matter) else { return }
            settings.test(proposal) { [weak self] in self?.reply(id, $0, on: channel) }
        case .settings: inquiries.ownSettings { [weak self] in self?.reply(id, $0, on: channel) }
        case .unlogged: inquiries.ownUnlogged { [weak self] in self?.reply(id, $0, on: channel) }
        case .access: access.answerPeer(matter, say)
        case .sessions: sessions.answerPeer(matter, say)
        case .accounts: accounts.answerPeer(matter, say)
        case .repository: backups.repository.answerPeer(matter, say)
        case .backup: backups.keeper.answerPeer(matter, say)
        case .verify: backups.verifier.answerPeer(matter, say)
        case .restore: backups.restorer.answerPeer(matter, say)
        case .upgradeCheck: upgrade.answerPeer(matter, say)
        case .upgradeFile: upgrade.parcels.answerPeer(matter, say)
        case .rollback: rollback.test { [weak self] in self?.reply(id, $0, on: channel) }
        case nil:
            guard let question = ProxyQuestion(text) else { return }
            proxyHandler.answer(question) { [weak self] in self?.reply(id, text: $0.text, on: channel) }
        }
    }

    private func reply(_ id: UInt64, _ value: some Encodable, on channel: Channel) {
        guard let json = try? JSONEncoder().encode(value) else { return }
        reply(id, text: String(decoding: json, as: UTF8.self), on: channel)
    }

    private func reply(_ id: UInt64, text: String, on channel: Channel) {
        let body = Envelope.Body.reply(id: id, text)
        sender.send(Envelope(cluster: node.document?.clusterID, body: body), to: .channel(channel))
    }
}
