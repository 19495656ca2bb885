extension CommandTable {
    static let rotation: [CommandEntry] = []
}
