extension CommandTable {
    static let importing = [
        CommandEntry(
            id: .importPatroni, aliases: [], summary: "Print a matriarch.conf for a patroni.yml.",
            details: "", operand: CommandOperand("FILE"), flags: [], isReadOnly: true, place: .program,
            exits: [.done, .refused]),
        CommandEntry(
            id: .importRepmgr, aliases: [], summary: "Print a matriarch.conf for a repmgr.conf.",
            details: "", operand: CommandOperand("FILE"), flags: [], isReadOnly: true, place: .program,
            exits: [.done, .refused]),
    ]
}
