/// Generates the `--help` output of `matriarch` from `CommandTable`.
public enum HelpText {
    /// The commands, grouped by task for the overview. The groups for everyday tasks come first.
    static let groups: [(title: String, commands: [CommandID])] = [
        ("inspect the cluster", [.status, .alarms, .explain, .events, .checks, .doctor, .sessions]),
        ("maintenance", [.failover, .restart, .pause, .resume, .connect]),
        ("settings", [.configShow, .configSet, .configReset, .configApply, .configExport]),
        ("backups", [.backupList, .backupCreate, .backupVerify, .backupConfigure, .restore]),
        (
            "applications",
            [
                .url, .attach, .detach, .userList, .userCreate, .userDrop, .databaseList, .databaseCreate,
                .databaseDrop,
            ]
        ),
        (
            "members",
            [.memberList, .memberRemove, .reinit, .memberPromoteVoter, .memberDemoteVoter, .regionMove]
        ),
        (
            "security",
            [
                .accessShow, .accessCheck, .accessSet, .accessReset, .passwordRotate, .secretCreate,
                .secretRotate, .certificateAuthority,
            ]
        ),
        ("major upgrades", [.upgrade, .upgradeCancel, .upgradeFinish, .upgradeRollback]),
        ("disaster recovery", [.quorumForce, .clusterPromote, .clusterDemote]),
        ("migrate to or from Matriarch", [.importPatroni, .importRepmgr, .adopt, .release]),
    ]

    private static func rows(of id: CommandID) -> [(String, String)] {
        guard let entry = CommandTable.entry(id.rawValue) else { return [] }
        guard id == .failover else { return [(entry.name, entry.summary)] }
        return [
            ("switchover", entry.summary),
            (entry.name, "The same as switchover. With --force, promote even if commits are lost."),
        ]
    }

    /// The text that `matriarch --help` prints.
    public static var overview: String {
        let width = CommandTable.all.map(\.name.count).max()
        let sections = groups.map { "\($0.title):\n" + columns($0.commands.flatMap(rows), width: width) }
        return """
            usage: matriarch COMMAND [FLAG…]

            Run matriarch on any member. The local agent handles the command or forwards it to the leader.
            You can also type patronictl and repmgr commands, such as `list` and `cluster show`.
            They either work directly or print the matriarch command to use instead.

            \(sections.joined(separator: "\n"))
            flags for every command:
            \(columns(CommandTable.commonFlags.map { ($0.usage, $0.help) }))
            exit codes:
            \(columns(ExitCode.allCases.map { ("\($0.rawValue)", $0.meaning) }))
            """
    }

    /// Returns the text that `matriarch COMMAND --help` prints for the command `entry`.
    public static func help(for entry: CommandDefinition) -> String {
        let names = ([entry.name] + entry.aliases).map { "matriarch \($0)" }
        let words =
            (entry.operand.map { [$0.usage] } ?? []) + entry.flags.map { "[\($0.usage)]" }
            + (entry.takesRest ? ["[-- WORD…]"] : [])
        let flags = words.joined(separator: " ")
        let usage = names.map { "usage: \($0)" + (flags.isEmpty ? "" : " \(flags)") }.joined(separator: "\n")
        let codes = (entry.exits + [.usage, .configuration]).sorted { $0.rawValue < $1.rawValue }
        return """
            \(usage)

            \(entry.summary)
            \(entry.details)
            \(permission(entry))

            flags:
            \(columns(entry.allFlags.map { ($0.usage, $0.help) }))
            exit codes:
            \(columns(codes.map { ("\($0.rawValue)", $0.meaning) }))
            """
    }

    /// Returns the last line of a usage error, which refers the user to the help of the command `entry`, or
    /// to the general help if `entry` is nil.
    static func pointer(for entry: CommandDefinition?) -> String {
        "see: matriarch \(entry.map { $0.name + " " } ?? "")--help"
    }

    static func permission(_ entry: CommandDefinition) -> String {
        switch (entry.place, entry.isReadOnly) {
        case (.program, _): "This command does not need a running agent."
        case (_, true): "Any user of the machine may run this command."
        case (_, false): "Only root and the agent's user may run this command."
        }
    }

    private static func columns(_ rows: [(String, String)], width: Int? = nil) -> String {
        let width = width ?? rows.map(\.0.count).max() ?? 0
        return rows.map { left, right in
            "  " + left + String(repeating: " ", count: width - left.count + 2) + right + "\n"
        }.joined()
    }
}
