import Config
import Consensus
import Testing

struct WatchdogLeaseTests {
    /// The guard may open the device at any moment, so also just before the next renewal.
    @Test(arguments: 2...52) func theLeastLeaseCoversTheTimeoutBetweenHeartbeats(_ seconds: Int) throws {
        var configuration = Configuration(
            machine: HostEnvironment(
                hostName: "a", addresses: [], postgresBinDirectories: [], environment: [:]))
        #expect(configuration.refusal(ofLease: .seconds(1)) == nil)
        (configuration.watchdogDevice, configuration.watchdogTimeout) = ("/dev/watchdog", .seconds(seconds))
        let least = try #require(configuration.minimumLeaseForWatchdog)
        let times = Timings(lease: least)
        #expect(least <= .seconds(60) && times.agentRestartBudget >= .seconds(seconds) + .milliseconds(250))
        #expect(configuration.refusal(ofLease: least) == nil)
        let refusal = configuration.refusal(ofLease: least - .milliseconds(1))
        #expect(refusal?.hasSuffix("at least \(UnitValueFormat.text(least))") == true)
    }
}
