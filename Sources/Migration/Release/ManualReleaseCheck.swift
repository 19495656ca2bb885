internal import Consensus
internal import Glibc
internal import Platform
internal import Postgres
public import Supervision

/// Checks whether it is safe to release one member, that is, to convert it to a plain Postgres, although its
/// cluster has not committed a `matriarch release`. A standby is harmless, but a primary might start as a
/// second primary.
public struct ManualReleaseCheck {
    private let member: ReleasedMember
    private let state: DurableState

    private static let timeout = Duration.seconds(3)
    private static let doing = "cannot release this node, because it might start as a second primary"

    public init(_ member: ReleasedMember, _ state: DurableState) {
        (self.member, self.state) = (member, state)
    }

    /// Runs the checks.
    ///
    /// - Returns: Warnings that the operator must confirm before the release continues.
    /// - Throws: An error if there might be two primaries afterwards, or if the member's data is incomplete.
    public func check() throws -> [String] {
        guard state.data.state != .cloning, state.data.state != .rewinding else {
            throw PostgresError.refused(
                "this node's data is incomplete",
                "a clone or a rewind was interrupted: start matriarchd to finish it"
            )
        }
        if Files.exists(member.instance.standbySignal) {
            return [
                "Only this node is released from Matriarch's control, and it stays a standby. The "
                    + "cluster as a whole is not being released"
            ]
        }
        // Both the committed and the newest accepted version of the cluster's state must name this member as
        // the primary. The other members may have committed a version that this member has only accepted.
        for document in [member.document, newest] where document.primaryMember?.name != member.name {
            throw PostgresError.refused(
                Self.doing,
                "according to this node's last information, the primary is "
                    + "\(document.primaryMember?.name ?? "none"). Start matriarchd so that this node "
                    + "rejoins the cluster, or create standby.signal in the data directory to release this "
                    + "node as a standby")
        }
        let others = member.document.members.filter { $0.id.name != member.name }
        let unseen = try others.filter { try !isProvenStandby($0) && $0.kind == .data }.map(\.id.name)
        guard !unseen.isEmpty else { return [] }
        let names = unseen.joined(separator: ", ")
        if let signOfSuccessor {
            throw PostgresError.refused(
                Self.doing,
                "\(signOfSuccessor). First release \(names), and start Postgres on each. If all of "
                    + "them are standbys, run this command again. If one is a primary, create "
                    + "standby.signal in this node's data directory, and then run this command again")
        }
        return [
            "WARNING: this node will start as a primary, because it was the primary when its agent "
                + "last ran. Neither an agent nor Postgres answers on \(names). If another member was "
                + "promoted, or is running where this node can't reach it, there will be two primaries. "
                + "Check \(names) before you start Postgres here",
            "WARNING: the other members would elect a new primary if their agents ran. Make sure "
                + "that matriarchd is stopped on all of them, and release them before it starts again",
        ]
    }

    private var newest: ClusterDocument { state.hard.accepted?.document ?? member.document }

    private var signOfSuccessor: String? {
        // A switchover starts only once it is committed, so it counts only if the committed state contains it
        // and the newest accepted state still does.
        if let target = member.document.switchover?.target, newest.switchover != nil {
            return "a switchover to \(target) had begun when the agent stopped"
        }
        let hasMovedOn = state.hard.term > (newest.primary?.epoch ?? 0)
        return hasMovedOn && state.hard.votedFor?.candidate.name != member.name
            ? "another member may have been elected since this node was the primary" : nil
    }

    /// Probes another member over the network.
    ///
    /// - Returns: True if the member is a standby that has not followed a later primary. False if no Postgres
    ///   answers on it, or if it holds no data.
    /// - Throws: An error if the member's agent is still running, or if its Postgres may be a primary or
    ///   follow a later one.
    private func isProvenStandby(_ other: Member) throws -> Bool {
        if Self.answers(other.address, other.peerPort) {
            throw PostgresError.refused(
                Self.doing,
                "the agent of \(other.id) is still running, and may promote another member: start "
                    + "matriarchd here, and run `matriarch release` again")
        }
        guard other.kind == .data else { return false }
        let ports = Set([other.postgresPort, member.port(of: other)]).sorted().filter {
            Self.answers(other.address, $0)
        }
        for port in ports {
            guard let doubt = doubt(about: other, port) else { continue }
            let proxy =
                port == other.postgresPort
                ? "" : "A proxy on that port may forward to another member, so check \(other.id) itself. "
            let remedy =
                "If \(other.id) is a standby whose proxy still runs, release \(other.id) first. If another "
                + "member is now the primary, create standby.signal in this node's data directory"
            throw PostgresError.refused(
                Self.doing,
                "\(other.id) may be a primary, or a standby of a primary that replaced this node. "
                    + "The port \(port) of \(other.id) is open, and \(doubt). \(proxy)\(remedy)")
        }
        return !ports.isEmpty
    }

    /// Connects to Postgres on the given member and port. Returns nil if the server is a standby that has not
    /// followed a later primary. Otherwise returns the reason to doubt that.
    private func doubt(about other: Member, _ port: Int) -> String? {
        let credentials = member.document.credentials
        let parameters = [
            "host": other.address, "port": "\(port)", "user": credentials.replicationRole,
            "password": credentials.replicationPassword, "dbname": "postgres", "gssencmode": "disable",
            "sslcert": TLSFiles(member.instance).absent,
        ]
        let question = "select pg_is_in_recovery(), timeline_id from pg_control_checkpoint()"
        do {
            let limit = Deadline.after(Self.timeout)
            let row = try Connection.open(parameters, until: limit).query(question, until: limit).first
            guard row?[0] == "t", let timeline = row?[1].flatMap({ Timeline($0) }) else {
                return "a primary answers on that port"
            }
            return timeline > member.document.primary?.timeline ?? 0
                ? "the standby on that port is on a later timeline than this node" : nil
        } catch { return "this node could not check whether a standby runs on that port (\(error))" }
    }

    private static func answers(_ host: String, _ port: Int) -> Bool {
        Resolver.addresses(of: host, port: UInt16(clamping: port)).addresses.contains { address in
            guard let socket = try? Sockets.connect(to: address) else { return false }
            defer { close(socket) }
            var wait = pollfd(fd: socket, events: Int16(POLLOUT), revents: 0)
            return poll(&wait, 1, Int32(timeout.milliseconds)) > 0 && Sockets.connectionError(socket) == nil
        }
    }
}
