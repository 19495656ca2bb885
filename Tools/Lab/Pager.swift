/// A hook on all nodes of a cluster that writes down each alarm and its end.
public struct Pager: Sendable {
    public struct Call: Hashable, Sendable, CustomStringConvertible {
        /// Otherwise the alarm has ended.
        public var isAlarm: Bool
        public var kind: String
        /// Empty for the cluster.
        public var member: String
        public var id: String
        public var text: String

        public var description: String { "\(isAlarm ? "alarm" : "resolved") \(id)" }
    }

    private let path: String

    /// Called before the nodes start.
    public init(of cluster: Cluster) throws {
        let hook = cluster.directory + "/shared/pager"
        path = hook + ".calls"
        let program = """
            #!/bin/sh
            case $1 in alarm | resolved)
                printf '%s|%s|%s|%s|%s\\n' "$1" "$2" "$MATRIARCH_MEMBER" "$MATRIARCH_ALARM" "$3" >> "$0.calls"
            esac

            """
        try cluster.machine.write(program, to: hook, mode: 0o755)
        try cluster.machine.write("", to: path)
        for node in cluster.nodes + cluster.spares { try node.configure(["hook_command": hook]) }
    }

    public var calls: [Call] {
        (readText(path) ?? "").split(separator: "\n").compactMap { line in
            let parts = line.split(separator: "|", maxSplits: 4, omittingEmptySubsequences: false).map(
                String.init)
            guard parts.count == 5 else { return nil }
            return Call(
                isAlarm: parts[0] == "alarm", kind: parts[1], member: parts[2], id: parts[3], text: parts[4])
        }
    }
}
