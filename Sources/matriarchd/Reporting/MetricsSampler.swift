import Config
import HTTP
import Platform
import Postgres
import Supervision

/// Samples the machine and Postgres periodically, for health checks and metrics. HTTP requests are answered
/// from the latest sample.
final class MetricsSampler: Sendable {
    private let sampler: StatisticsSampler
    private let published: SharedValue<PostgresStatistics?>
    /// The latest result of the query `ReadinessProbe.trigger`. A change of the result means that the
    /// readiness checks should run again.
    let readinessTrigger = SharedValue<String?>(nil)

    /// The latest statistics of Postgres; nil while Postgres can't be queried.
    var statistics: PostgresStatistics? {
        var last = published.value
        last?.onScrape = { [sampler] in sampler.noteReader() }
        return last
    }

    /// - Parameter tell: receives each sample. It is called on the sampler's thread.
    init(
        _ configuration: Configuration, poller: PostgresPoller,
        tell: @escaping @Sendable (HealthCheckSample) -> Void
    ) {
        let published = SharedValue<PostgresStatistics?>(nil)
        self.published = published
        let isData = configuration.nodeKind == .data
        let directory = isData ? configuration.dataDirectory : configuration.stateDirectory
        let server = "\(configuration.nodeAddress):\(configuration.postgresPort)"
        sampler = StatisticsSampler(
            instance: configuration.postgresInstance,
            questions: {
                PostgresStatistics.questions(major: $0).map { .init($0, isCostly: $1) } + [
                    .init(ConsumerSlot.question), .init(VacuumHorizon.question),
                    .init(ReadinessProbe.trigger),
                ]
            },
            poller: poller
        ) { [readinessTrigger] found in
            let now = BootClock.now()
            var sample = HealthCheckSample(takenAt: now, machine: MachineChecks.look(at: directory))
            if isData { sample.capacity = MachineChecks.capacity(of: directory) }
            var newest: PostgresStatistics?
            switch found {
            case .notRunning: break
            case .failed(let why): sample.postgres = [CheckLine("connections", why, isPassing: false)]
            case .answers(var answers):
                readinessTrigger.value = answers.removeLast().rows.first?[0]
                sample.horizon = VacuumHorizon(rows: answers.removeLast().rows)
                sample.slots = answers.removeLast().rows.map(ConsumerSlot.init)
                newest = PostgresStatistics(
                    answers.map { ($0.rows, $0.took) }, server: server, after: published.value, at: now)
                sample.postgres = newest.map { [$0.connections] } ?? []
            }
            published.value = newest
            tell(sample)
        }
    }

    func start() throws { try sampler.start() }
}
