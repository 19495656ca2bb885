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

    /// What the hook prints while it is broken.
    public static let complaint = "the pager is out of order"

    private let path: String
    private let machine: Machine

    /// Called before the nodes start.
    public init(of cluster: Cluster) throws {
        let hook = cluster.directory + "/shared/pager"
        (path, machine) = (hook + ".calls", cluster.machine)
        let program = """
            #!/bin/sh
            case $1 in alarm | resolved)
                if [ -s "$0.calls.broken" ]; then cat "$0.calls.broken"; exit 1; fi
                printf '%s|%s|%s|%s|%s\\n' "$1" "$2" "$MATRIARCH_MEMBER" "$MATRIARCH_ALARM" "$3" >> "$0.calls"
            esac

            """
        try cluster.machine.write(program, to: hook, mode: 0o755)
        try cluster.machine.write("", to: path)
        for node in cluster.nodes + cluster.spares { try node.configure(["hook_command": hook]) }
    }

    /// Makes each call about an alarm fail, or work again.
    public func setBroken(_ isBroken: Bool) throws {
        try machine.write(isBroken ? Self.complaint : "", to: path + ".broken")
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
