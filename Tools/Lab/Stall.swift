internal import Glibc
public import Platform

/// A fault that passes by itself.
public enum Stall: String, CaseIterable, Sendable {
    case network, standbys, primary

    public var title: String {
        switch self {
        case .network: "the whole network is down"
        case .standbys: "the standbys' machines are frozen"
        case .primary: "the primary's machine is frozen"
        }
    }

    /// Returns when it is over.
    ///
    /// - Parameter members: the processes of each.
    public func inflict(
        for length: Duration, on members: [[Processes.Entry]], primary: Int, in network: Network
    )
        throws
    {
        guard self == .network else {
            let chosen = members.indices.filter { ($0 == primary) == (self == .primary) }
            let halted = Stall.halt(chosen.flatMap { members[$0] })
            pause(length)
            return Stall.resume(halted)
        }
        try network.setSwitch(isOn: false)
        pause(length)
        try network.setSwitch(isOn: true)
    }

    /// - Returns: those that ran. A machine that goes on does not continue what its guard had stopped.
    public static func halt(_ processes: [Processes.Entry]) -> [Processes.Entry] {
        let running = processes.filter { $0.state != "T" }
        for process in running { Processes.signal(SIGSTOP, process) }
        return running
    }

    public static func resume(_ processes: [Processes.Entry]) {
        for process in processes { Processes.signal(SIGCONT, process) }
    }
}

extension Cluster {
    public func suffer(_ stall: Stall, for length: Duration, primary: ClusterNode) throws {
        guard let network, let place = nodes.firstIndex(where: { $0 === primary }) else {
            throw LabError("a stall needs a primary in a network namespace")
        }
        try stall.inflict(for: length, on: nodes.map(\.processes), primary: place, in: network)
    }
}

extension Rival {
    public func suffer(_ stall: Stall, for length: Duration, primary: Int) throws {
        try stall.inflict(for: length, on: members.map(\.processes), primary: primary, in: machines.network)
    }
}
