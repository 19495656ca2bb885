extension CommandTable {
    static let verification = [
        CommandEntry(
            id: .backupVerify, aliases: [], summary: "Not built.", details: "", flags: [], isReadOnly: false,
            place: .agent, exits: [.done, .refused])
    ]
}
