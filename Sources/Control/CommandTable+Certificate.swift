extension CommandTable {
    static let certificates: [CommandEntry] = []
}
