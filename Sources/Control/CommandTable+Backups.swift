extension CommandTable {
    static let backups = [
        CommandEntry(
            id: .backupCreate, aliases: [], summary: "Not built.", details: "", flags: [], isReadOnly: false,
            place: .agent, exits: [.done, .refused]),
        CommandEntry(
            id: .backupList, aliases: [], summary: "Not built.", details: "", flags: [], isReadOnly: false,
            place: .agent, exits: [.done, .refused]),
    ]
}
