import Consensus
import Supervision

/// The wires between the machines, each direction of each pair on its own.
final class Network {
    /// More machines than any cluster here has.
    static let capacity = 32

    /// Two kinds of traffic that may break apart.
    enum Traffic { case agents, replication }

    var weather: Options.Weather
    /// The share of messages between regions that is lost, beside what the weather takes.
    var farLoss = 0.0
    /// How many cuts lie on each direction now: they may overlap.
    private var cuts = [Int](repeating: 0, count: capacity * capacity)
    private var replicationCuts = [Int](repeating: 0, count: capacity * capacity)
    private var extraLatency: Duration = .zero
    /// Machines that lie in another region than the others.
    private var far = [Bool](repeating: false, count: capacity)

    /// The machines of all worlds that share this network, by their index.
    private(set) var machines: [Machine] = []
    private var hosts: [String: Int] = [:]
    /// Counts the changes of which machine is found at which address.
    private(set) var hostsVersion = 0

    init(_ weather: Options.Weather) { self.weather = weather }

    func plugIn(_ machine: Machine) {
        invariant(machines.count < Network.capacity, "there are only \(Network.capacity) machines")
        machines.append(machine)
        hosts[machine.address] = machine.index
        hostsVersion += 1
        far[machine.index] = machine.settings.member.region != "home"
    }

    func rehost(_ machine: Machine, at address: String) {
        hosts[machine.address] = nil
        hosts[address] = machine.index
        hostsVersion += 1
    }

    func machine(at host: String) -> Machine? { hosts[host].map { machines[$0] } }

    private func index(_ from: Int, _ to: Int) -> Int { from * Network.capacity + to }

    func isCut(_ from: Int, _ to: Int, _ traffic: Traffic) -> Bool {
        if from == to { return false }
        switch traffic {
        case .agents: return cuts[index(from, to)] > 0
        case .replication:
            return replicationCuts[index(from, to)] > 0
                || weather.cutsReplication && cuts[index(from, to)] > 0
        }
    }

    /// Whether a connection can work: packets must pass both ways.
    func connects(_ one: Int, _ other: Int, _ traffic: Traffic) -> Bool {
        !isCut(one, other, traffic) && !isCut(other, one, traffic)
    }

    func cut(_ from: Int, _ to: Int, _ traffic: Traffic = .agents) {
        switch traffic {
        case .agents: cuts[index(from, to)] += 1
        case .replication: replicationCuts[index(from, to)] += 1
        }
    }

    func repair(_ from: Int, _ to: Int, _ traffic: Traffic = .agents) {
        switch traffic {
        case .agents: cuts[index(from, to)] = max(0, cuts[index(from, to)] - 1)
        case .replication: replicationCuts[index(from, to)] = max(0, replicationCuts[index(from, to)] - 1)
        }
    }

    /// Cuts or repairs all traffic between two groups of machines.
    func separate(_ some: [Machine], from others: [Machine], _ isCut: Bool = true) {
        for one in some {
            for other in others {
                for traffic in [Traffic.agents, .replication] {
                    let change = isCut ? cut : repair
                    change(one.index, other.index, traffic)
                    change(other.index, one.index, traffic)
                }
            }
        }
    }

    func storm(_ latency: Duration) { extraLatency = latency }

    func heal() {
        cuts = cuts.map { _ in 0 }
        replicationCuts = cuts
        extraLatency = .zero
        farLoss = 0
        weather.loss = 0
        weather.duplication = 0
        weather.delayed = 0
    }

    /// When copies of a message arrive, counted from its sending; none when it is lost.
    func deliveries(_ from: Int, _ to: Int, _ random: inout SeededRandom) -> [Duration] {
        if weather.loss > 0, random.chance(weather.loss) { return [] }
        if farLoss > 0, far[from] != far[to], random.chance(farLoss) { return [] }
        let first = messageDelay(from, to, &random)
        guard weather.duplication > 0, random.chance(weather.duplication) else { return [first] }
        return [first, messageDelay(from, to, &random) + random.duration(upTo: weather.lateness)]
    }

    private func messageDelay(_ from: Int, _ to: Int, _ random: inout SeededRandom) -> Duration {
        var delay = streamDelay(from, to, &random)
        if weather.delayed > 0, random.chance(weather.delayed) {
            delay += random.duration(upTo: weather.lateness)
        }
        return delay
    }

    /// One way of a connection that repairs loss by itself.
    func streamDelay(_ from: Int, _ to: Int, _ random: inout SeededRandom) -> Duration {
        clientDelay(&random) + (far[from] == far[to] ? .zero : weather.distance)
    }

    /// The same for clients, who sit near whatever they speak to.
    func clientDelay(_ random: inout SeededRandom) -> Duration {
        weather.latency + extraLatency + random.duration(upTo: weather.jitter)
    }
}
