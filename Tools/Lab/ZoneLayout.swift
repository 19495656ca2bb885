/// The voters and synchronous standbys that docs/operate/zones.md promises for the zones in the nodes' files.
struct ZoneLayout: Sendable {
    private let zones: [String: Substring]

    init(_ nodes: [ClusterNode]) {
        zones = nodes.reduce(into: [:]) { zones, node in
            zones[node.name] =
                readText(node.configurationPath)?.firstMatch(of: #/(?m)^zone = '(.*)'$/#)?.1 ?? ""
        }
    }

    private func sizes(of names: some Sequence<String>) -> [Int] {
        Dictionary(grouping: names) { zones[$0] }.values.map(\.count)
    }

    /// The largest odd number of voters that bears the loss of any zone, or else all.
    func hasVoters(_ view: ClusterView) -> Bool {
        let spread = stride(from: (zones.count - 1) | 1, through: 3, by: -2).first { count in
            sizes(of: zones.keys).reduce(0) { $0 + min($1, count / 2) } >= count
        }
        guard let spread else { return view.members.allSatisfy(\.voter) }
        let voters = view.members.filter(\.voter).map(\.name)
        return voters.count == spread && sizes(of: voters).allSatisfy { $0 <= spread / 2 }
    }

    /// All of the other zones, and so few of the primary's that each commit needs one of those.
    func hasSynchronousStandbys(_ view: ClusterView) -> Bool {
        let far = zones.keys.filter { zones[$0] != zones[view.primary ?? ""] }
        let near = far.isEmpty ? zones.count : min(zones.count - far.count, far.count)
        return far.allSatisfy(view.synchronous.standbys.contains)
            && view.synchronous.standbys.count == far.count + near - 1
    }
}
