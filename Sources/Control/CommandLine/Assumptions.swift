public import Supervision

/// What a command line of patronictl or repmgr says of the cluster. The status must bear it out before the
/// command runs.
public struct Assumptions: Equatable, Sendable {
    /// The member that a switchover makes the primary.
    enum Target: Equatable {
        case thisNode
        /// patronictl's first operand names the cluster, and ours a member.
        case clusterOrMember(String)
    }

    var cluster: String?
    var primary: String?
    var target: Target?
    /// An operand that patronictl would read as the cluster's name, and so as all members.
    var member: String?
    /// For stderr: where the command does less than was typed.
    public internal(set) var notes: [String] = []

    public var needsStatus: Bool { cluster != nil || primary != nil || target != nil || member != nil }

    static func oneMember(_ command: String) -> String {
        "name one member: matriarch \(command) NODE"
            + (command == "restart" ? "; to restart all members, use: matriarch restart --rolling" : "")
    }
}

extension Invocation {
    /// Whether it restarts or clones a member of that name. patronictl has the cluster's name in that place.
    public func namesAsMember(_ name: String) -> Bool {
        [.restart, .reinit].contains(entry.id) && self[.node] == name
    }

    /// The invocation with the target that its assumptions mean, if they hold in this cluster.
    public func settled(by status: StatusReport) throws(SettingsRefusal) -> Invocation {
        let members = status.members.map(\.name)
        func usage(_ text: String) -> SettingsRefusal { SettingsRefusal(description: text, exitCode: .usage) }
        if let name = assumptions.cluster, name != status.cluster {
            throw usage("'\(name)' is not the name of this cluster, which is \(status.cluster)")
        }
        let notOne = "\(status.cluster) is the cluster's name; \(Assumptions.oneMember(typedName))"
        if assumptions.member == status.cluster { throw usage(notOne) }
        // This is one of our own command lines, and is refused as for any name that is no member's.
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
