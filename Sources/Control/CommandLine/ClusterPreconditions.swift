public import Supervision

/// What a command line in the syntax of patronictl or repmgr assumes about the cluster, such as the cluster's
/// name or the current primary. These assumptions are checked against the cluster's status before the command
/// runs.
public struct ClusterPreconditions: Equatable, Sendable {
    /// The member that a switchover is to make the primary.
    enum SwitchoverTargetOperand: Equatable {
        case thisNode
        /// A name that could be the cluster's or a member's. The first operand of patronictl names the
        /// cluster, whereas an operand of a Matriarch command names a member.
        case clusterOrMember(String)
    }

    var cluster: String?
    var primary: String?
    var target: SwitchoverTargetOperand?
    /// An operand that must be a member's name. The command is refused if this is the cluster's name, because
    /// patronictl would read that name as "all members".
    var member: String?
    /// Notes to print on stderr. Each note names a part of the typed command line that is ignored.
    public internal(set) var notes: [String] = []

    public var needsStatus: Bool { cluster != nil || primary != nil || target != nil || member != nil }

    static func oneMember(_ command: String) -> String {
        "name one member: matriarch \(command) NODE"
            + (command == "restart" ? "; to restart all members, use: matriarch restart --rolling" : "")
    }
}

extension Invocation {
    /// Returns whether this command is a `restart` or `reinit` whose NODE operand is `name`. Callers test the
    /// cluster's name, because patronictl expects the cluster's name in that position.
    public func namesAsMember(_ name: String) -> Bool {
        [.restart, .reinit].contains(entry.id) && self[.node] == name
    }

    /// Checks `assumptions` against the cluster's `status`, and throws if one of them is false. Returns this
    /// invocation, with `--to` set if the assumptions imply a switchover target.
    public func validated(by status: StatusReport) throws(SettingsRefusal) -> Invocation {
        let members = status.members.map(\.name)
        func usage(_ text: String) -> SettingsRefusal { SettingsRefusal(description: text, exitCode: .usage) }
        if let name = assumptions.cluster, name != status.cluster {
            throw usage("'\(name)' is not the name of this cluster, which is \(status.cluster)")
        }
        let notOne = "\(status.cluster) is the cluster's name; \(ClusterPreconditions.oneMember(typedName))"
        if assumptions.member == status.cluster { throw usage(notOne) }
        // `restart CLUSTER` and `reinit CLUSTER` are valid Matriarch syntax. They therefore fail with the
        // same exit code as for any other name that is not a member, and not with a usage error.
        if namesAsMember(status.cluster), !(members + [status.node]).contains(status.cluster) {
            throw SettingsRefusal(description: notOne)
        }
        if let name = assumptions.primary, let primary = status.primary, name != primary {
            throw SettingsRefusal(
                description: "\(name) is not the primary (the primary is \(primary)); nothing was changed")
        }
        var target: String?
        switch assumptions.target {
        case nil: break
        case .thisNode: target = status.node
        case .clusterOrMember(status.cluster) where has(.to) || !members.contains(status.cluster): break
        case .clusterOrMember(status.cluster):
            throw usage(
                "\(status.cluster) names both the cluster and a member: use --to NODE, or omit the name"
            )
        case .clusterOrMember(let name):
            guard members.contains(name) else {
                throw usage(
                    "'\(name)' is neither this cluster (\(status.cluster)) nor one of its members "
                        + "(\(members.joined(separator: ", "))); use: matriarch \(typedName) --to NODE")
            }
            target = name
        }
        var settled = self
        if let target, let other = settled.arguments.updateValue(target, forKey: .to), other != target {
            throw usage(
                "both \(target) and \(other) were given as the new primary: give only one, with --to NODE")
        }
        return settled
    }
}
