extension CommandTable {
    static let repository = [
        CommandEntry(
            id: .backupConfigure, aliases: [], summary: "Not built.", details: "", flags: [],
            isReadOnly: false, place: .agent, exits: [.done, .refused])
    ]
}
