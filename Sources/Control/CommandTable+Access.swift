extension CommandTable {
    static let access: [CommandEntry] = []
}
