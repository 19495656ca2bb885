import Backup
import Consensus
import Control
import FoundationEssentials
import Supervision
import Testing

@testable import Postgres
@testable import matriarchd

/// One kind of JSON that a program of one release writes and a program of another release reads.
struct Format: Sendable, CustomTestStringConvertible {
    /// Its recordings are `NAME.jsonl`, so the name stays when the type is renamed.
    let name: String
    let type: any (Codable & SendableMetatype).Type

    static let all = [
        Format(name: "envelope", type: PeerMessage.self),
        Format(name: "state", type: DurableState.self),
        Format(name: "promise", type: Promise.self),
        Format(name: "promise-file", type: StateDirectory.PromiseFile.self),
        Format(name: "alarm-file", type: AlarmFile.Content.self),
        Format(name: "run-file", type: AgentRunFile.Content.self),
        Format(name: "directory-mount", type: DiskMountCheck.DirectoryMount.self),
        Format(name: "collation-record", type: CollationRecord.self),
        Format(name: "damage-record", type: DamageRecord.self),
        Format(name: "event", type: LoggedEvent.self),
        Format(name: "event-level", type: EventRecord.Level.self),
        Format(name: "control-request", type: ControlRequest.self),
        // These travel as text in an envelope's question or reply.
        Format(name: "clock", type: ClockReading.self),
        Format(name: "finding", type: DiagnosticFinding.self),
        Format(name: "settings-wish", type: SettingsProposal.self),
        Format(name: "settings-trial", type: SettingsTestResult.self),
        Format(name: "access-trial", type: AccessRulesTestResult.self),
        Format(name: "hook-call", type: DelegatedAlarmCall.self),
        Format(name: "hook-call-answer", type: Bool.self),
        Format(name: "member-setting", type: MemberSetting.self),
        Format(name: "session-page", type: SessionListPage.self),
        Format(name: "hook-test", type: HookTestResult.self),
        Format(name: "account-step", type: AccountRequestMessage.self),
        Format(name: "relay-step", type: SessionRelayRequest.self),
        Format(name: "account-progress", type: AccountRequestReply.self),
        Format(name: "account-outcome", type: AccountOutcome.self),
        Format(name: "repository-trial", type: RepositoryAccessTest.self),
        Format(name: "repository-outcome", type: RepositoryAccessTest.Outcome.self),
        Format(name: "backup-ticket", type: BackupScheduler.BackupRequest.self),
        Format(name: "backup-progress", type: BackupProgress.self),
        Format(name: "restore-mark", type: CurrentRestorePoint.self),
        Format(name: "verify-news", type: RestoreTestProgress.self),
        Format(name: "member-check", type: MemberCheck.self),
        Format(name: "access-policy", type: AccessPolicy.self),
        Format(name: "restore-answer", type: RestoreHandler.RestorePointReply.self),
        Format(name: "upgrade-request", type: UpgradeHandler.UpgradeCheckRequest.self),
        Format(name: "upgrade-answer", type: UpgradeHandler.UpgradeCheckReply.self),
        Format(name: "upgrade-report", type: UpgradeCheckReport.self),
        Format(name: "parcel-piece", type: CatalogArchivePiece.self),
        Format(name: "parcel-answer", type: CatalogArchiveLink.CatalogChunkReply.self),
        Format(name: "repository-note", type: RepositoryMetadata.self),
        // A later release finishes what a crash has interrupted.
        Format(name: "release-mark", type: ReleaseMarkerFile.self),
    ]

    var file: String { name + ".jsonl" }
    var testDescription: String { name }

    func decode(_ line: some StringProtocol) throws -> any Encodable {
        try type.decoded(from: Data(line.utf8))
    }

    /// The specimens of this code, one on a line.
    func recording() throws -> String {
        try Specimens(of: type).values.map { try Self.line($0) + "\n" }.joined()
    }

    /// What is lost when `line` is read and written again.
    func losses(in line: String) throws -> [String] {
        let again = try Self.line(decode(line))
        return again == line ? [] : try JSONTree(line.utf8).missing(in: JSONTree(again.utf8))
    }

    private static func line(_ value: any Encodable) throws -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        return String(decoding: try encoder.encode(value), as: UTF8.self)
    }
}

extension Decodable {
    fileprivate static func decoded(from json: Data) throws -> Self {
        try JSONDecoder().decode(Self.self, from: json)
    }
}
