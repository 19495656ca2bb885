internal import Consensus
internal import Platform
internal import Postgres
internal import Supervision

/// Generates the configuration files that a member needs to run as a plain Postgres after `matriarch
/// release`, and the notes for the operator. Creating this value does not change the data directory.
struct ReleasedFiles {
    private static let passwordName = "standby.pgpass"

    private let member: ReleasedMember
    /// The contents of each new file, by the file's name in the data directory.
    private(set) var contents: [String: [UInt8]]
    private(set) var notes: [String] = []

    init(_ member: ReleasedMember) throws {
        self.member = member
        let (tls, settings) = (try ReleasedTLS(member), ReleasedSettings(member: member))
        let access = ReleasedAccessRules(member: member, isEncrypted: !tls.verification.isEmpty)
        var texts = tls.files
        (texts["pg_hba.conf"], texts["pg_ident.conf"]) = (access.hba, access.ident)
        if !member.staysPrimary {
            let credentials = member.document.credentials
            let fields = [credentials.replicationRole, credentials.replicationPassword]
            texts[Self.passwordName] =
                "*:*:*:" + fields.map { $0.escaped(":\\") }.joined(separator: ":") + "\n"
        }
        contents = texts.mapValues { Array($0.utf8) }

        let winning = try tls.settings + settings.raised()
        contents["postgresql.conf"] = try settings.main(with: winning)
        let removed =
            OperatorTLSSettings.replaceable + winning.map(\.key)
            + ["primary_conninfo", "primary_slot_name", "synchronous_standby_names"]
        let automatic = try tls.restored + following(verification: tls.verification)
        contents["postgresql.auto.conf"] = try settings.automatic(without: Set(removed), with: automatic)

        notes = try replicationNotes + slotNotes() + tls.notes + archiveNotes(settings.backupTool)
        let hba = try? Files.readText(AccessFileGenerator.hbaFile(member.instance))
        if let failure = hba.flatMap(AccessFileGenerator.failure) {
            notes.append("Correct pg_hba.conf before you start Postgres: \(failure)")
        }
        notes.append(
            "To connect as a superuser without a password, run this as \(CurrentUser.name) or root: psql "
                + "-h \(member.socketDirectory.shellWord) -p \(member.port) -U "
                + "\(access.localRole.shellWord) postgres")
    }

    /// Returns the settings with which a released standby streams from its primary; empty for a primary. They
    /// belong in postgresql.auto.conf, where `pg_basebackup -R` puts them and Patroni looks for them.
    private func following(verification: [ReleasedSettings.Entry]) throws -> [ReleasedSettings.Entry] {
        guard let upstream = member.upstream else { return [] }
        let parameters: [ReleasedSettings.Entry] = [
            ("host", upstream.address), ("port", "\(member.port(of: upstream))"),
            ("user", member.document.credentials.replicationRole), ("passfile", Self.passwordName),
            ("dbname", "postgres"),
            ("application_name", member.record.map(member.applicationName) ?? member.name),
        ]
        // `sslcert` is set to a file that does not exist. Otherwise libpq looks for a client certificate in
        // the home directory, and gives up on TLS if it may not read that directory.
        let secured = verification.isEmpty ? [] : verification + [(key: "sslcert", value: "none")]
        let words = (parameters + secured).map { key, value in
            let isWord = !value.contains { $0.isWhitespace || "'\\".contains($0) }
            return isWord ? "\(key)=\(value)" : "\(key)=\(value.asConninfoValue)"
        }
        var entries: [ReleasedSettings.Entry] = [("primary_conninfo", words.joined(separator: " "))]
        if let record = member.record { entries.append(("primary_slot_name", record.slotName)) }
        if try SlotFiles(instance: member.instance).present().contains(where: \.isSynced) {
            entries.append(("hot_standby_feedback", "on"))
        }
        return entries
    }

    /// Returns the replication slots to drop, because only an agent would advance them and they would retain
    /// WAL forever. Logical slots that Postgres synchronizes itself are kept.
    static func unusedSlots(of member: ReleasedMember) throws -> [SlotState] {
        let wanted = member.staysPrimary ? member.others.map(\.slotName) : []
        let copies = try SlotCopyRegistry.read(member.instance).copies
        return try SlotFiles(instance: member.instance).present().filter { slot in
            guard slot.isLogical else {
                return slot.name.hasPrefix("matriarch_") && !wanted.contains(slot.name)
            }
            return !member.staysPrimary && copies[slot.name] != nil && !slot.isSynced
        }
    }

    private func slotNotes() throws -> [String] {
        let names = try Self.unusedSlots(of: member).filter(\.isLogical).map(\.name)
        guard !names.isEmpty else { return [] }
        return [
            "Logical slots are kept on the primary only. This standby loses its copies of these "
                + "slots: \(SlotCopies.list(names))"
        ]
    }

    private var replicationNotes: [String] {
        guard member.staysPrimary else {
            guard member.record == nil else { return [] }
            return [
                "This node was removed from its cluster, so the primary has no replication slot for "
                    + "it and may refuse its connections"
            ]
        }
        guard case .any(let count, let names) = member.synchronousStandbys else { return [] }
        return [
            "Each commit waits for \(count) of the standbys \(names.joined(separator: ", ")), and "
                + "blocks while too few of them are up (see synchronous_standby_names)"
        ]
    }

    private func archiveNotes(_ tool: PgBackRest?) -> [String] {
        guard let tool else { return [] }
        return [
            "WAL is still archived to the backup repository, as configured in \(tool.settingsFile). If you "
                + "move the data directory, change pg1-path in that file. Otherwise archiving fails and "
                + "pg_wal fills up",
            "Backups are no longer taken or expired automatically. Run this on the primary now, "
                + "and then on a schedule: "
                + "\(tool.program.shellWord) --config=\(tool.settingsFile.shellWord) "
                + "--stanza=\(tool.stanza) backup",
        ]
            + (member.document.backups(.second) == nil
                ? [] : ["WAL is no longer archived to the second repository"])
    }
}
