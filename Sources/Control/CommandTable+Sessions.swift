extension CommandTable {
    static let sessions: [CommandEntry] = []
}
