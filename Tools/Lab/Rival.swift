/// Somebody else's high availability, on machines that know nothing of Matriarch or do not run it yet.
public protocol Rival {
    var machines: BareMachines { get }
    /// The machines that hold data.
    var members: [BareMachine] { get }
    /// The program that decides.
    var agent: String { get }
}

extension Rival {
    public var members: [BareMachine] { machines.all }
    public var endpoints: [Endpoint] { members.map(\.endpoint) }

    /// The end of each member's log.
    public var lastWords: String {
        machines.all.map { "--- \($0.name)\n\($0.logTail)" }.joined(separator: "\n")
    }

    /// Waits until one member is the primary and the others stream.
    ///
    /// - Returns: the primary's place.
    @discardableResult
    public func untilWhole(within limit: Duration = .seconds(180)) throws -> Int {
        do { return try endpoints.onlyPrimary(within: limit) } catch {
            throw LabError("\(error)\n\(lastWords)")
        }
    }

    /// Ends the program that decides on one machine, as `systemctl disable --now` does.
    public func stop(_ member: Int) throws { try machines.all[member].stopService(agent) }
}

extension [Endpoint] {
    /// The primary's place, when it is the only one and the others hear it.
    public func onlyPrimary(within limit: Duration) throws -> Int {
        let question = """
            select pg_is_in_recovery(), exists(select from pg_stat_wal_receiver
                where status = 'streaming' and last_msg_receipt_time > now() - interval '5 s')
            """
        var primary: Int?
        try until("one leads and the others follow", within: limit) {
            let answers = map { endpoint in
                (try? Session(endpoint, within: .seconds(1)).run(question, within: .seconds(1)))?.first ?? []
            }
            primary = answers.firstIndex(of: ["f", "f"])
            return primary != nil && answers.count { $0 == ["t", "t"] } == answers.count - 1
        }
        return primary ?? 0
    }
}

extension Cluster {
    /// Lets one node bootstrap the cluster alone and the others join it, as adopting data asks.
    public func bootstrap(from founder: ClusterNode) throws {
        for node in nodes { try node.configure(["bootstrap_expect": node === founder ? "1" : nil]) }
    }
}

/// Waits for a condition; bounded.
public func until(_ what: String, within limit: Duration, _ holds: () throws -> Bool) throws {
    let deadline = Moment.current + limit
    while !(try holds()) {
        if .current > deadline { throw LabError("within \(limit.forPeople) it did not happen that \(what)") }
        pause(.milliseconds(100))
    }
}
