import Consensus
import TestSupport

@testable import Supervision

/// Turns a script's `switchover` and `ask` commands into an operator's commands.
extension Stage {
    func wish(_ command: ScriptCommand) -> Command {
        .switchover(
            target: command["to"].map { MemberID($0) }, region: command["region"],
            dryRun: command.has("dry-run"), reason: "command")
    }

    private func words(_ command: ScriptCommand) throws -> Int64? {
        try command["for"].map(Words(command).duration)?.milliseconds
    }

    func wish(of command: ScriptCommand) throws -> Command {
        let member = MemberID(command.bare.dropFirst().first ?? "")
        switch command.bare.first {
        case "remove": return .removeMember(member)
        case "promote-voter": return .promoteVoter(member)
        case "demote-voter": return .demoteVoter(member)
        case "reinit": return .reinitialize(member)
        case "restart": return .restartPostgres(member)
        case "pause": return .pause(milliseconds: try words(command), until: nil)
        case "resume": return .resume
        case "force-failover":
            return .forceFailover(target: command["to"].map { MemberID($0) }, consent(command))
        case "force-quorum":
            return .forceQuorum(
                region: command["region"], missing: Words(command).names("without"), consent(command))
        case "release": return .release(dryRun: command.has("dry-run"))
        case "upgrade":
            let major: Int = try command.number("to")
            return .upgrade(
                request: .begin(major: major, programs: nil, dryRun: command.has("dry-run")))
        case "upgrade-cancel": return .upgrade(request: .cancel)
        case "upgrade-finish": return .upgrade(request: .finish(dryRun: command.has("dry-run")))
        case "upgrade-rollback": return .upgrade(request: .rollBack(dryRun: command.has("dry-run")))
        case "demote": return .demoteCluster(source: Words.source, dryRun: command.has("dry-run"))
        case "promote": return .promoteCluster(dryRun: false, force: command.has("force"))
        case "call-off": return .callOff
        case "backup": return .backup(backupChange(command))
        case "configure": return .configure(try change(command))
        case "access":
            let policy = command["rules"].map {
                AccessPolicy(rules: $0, ident: "", dependsOnAddress: command.has("by-address"))
            }
            return .secure(.access(policy))
        case "rotate-replication": return .secure(.replicationPassword(try command.value("to")))
        case "rotate-operator": return .secure(.operatorPassword(try command.value("to")))
        case "rotate-secret":
            let new = try command.value("to")
            return .secure(.keys(key: new, secret: RotatedSecret(current: new, former: "old", retired: [])))
        default: throw command.unknown()
        }
    }

    private func change(_ command: ScriptCommand) throws -> SettingsChange {
        var change = SettingsChange()
        change.leaseMilliseconds = try command["lease"].map(Words(command).duration)?.milliseconds
        change.mode = command["become"].flatMap(SyncQuorum.Mode.init(rawValue:))
        change.maximumLagOnFailover = try Words(command).optional("far")
        change.diskReadOnlyAt = try Words(command).optional("disk-limit")
        change.tls = command["tls"].map { $0 == "on" }
        if let setting = command["set"]?.split(separator: ":").map(String.init) {
            change.set = [PostgresSetting(setting[0], setting[1])]
        }
        change.reset = command["reset"].map { [$0] } ?? []
        return change
    }

    private func consent(_ command: ScriptCommand) -> DataLossConsent? {
        command.has("dry-run") ? nil : DataLossConsent(by: "root on a", at: 0)
    }
}
