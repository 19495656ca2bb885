extension CommandTable {
    static let restore = [
        CommandEntry(
            id: .restore, aliases: [], summary: "Not built.", details: "", flags: [], isReadOnly: false,
            place: .agent, exits: [.done, .refused])
    ]
}
