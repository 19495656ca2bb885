import Lab
import Platform

/// What one client does to a port while `NeighbourBench` measures the other clients. A Python program speaks
/// the protocol, because libpq sends cancel requests inside TLS only from version 17 on.
enum Disturbance: String, CaseIterable {
    case cancels, handshakes

    private static let perSecond = 50
    private static let program = Programs.sourceRoot + "/Tests/Drivers/disturber.py"

    var title: String { "\(Self.perSecond) \(rawValue) a second" }

    /// Creates the role with which the program logs in.
    static func prepare(_ primary: Endpoint) throws {
        try Session(primary, within: .seconds(10)).run("create role app login password 'secret'")
    }

    /// Disturbs the endpoint while `body` runs, and returns the number per second that was achieved.
    func inflict(on endpoint: Endpoint, in cluster: Cluster, during body: () throws -> Void) throws -> Double
    {
        let file = cluster.directory + "/disturbing"
        let words =
            ["/usr/bin/python3", "-B", Self.program, rawValue, "\(Self.perSecond)"]
            + [endpoint.address, "\(endpoint.port)", file]
        let outcome = SharedValue<Result<String, any Error>?>(nil)
        let thread = try Thread.start(name: "disturbance") {
            outcome.value = Result { try Tool.run(words, within: .seconds(300)) }
        }
        try cluster.until("the \(rawValue) have begun") { Files.exists(file) || outcome.value != nil }
        let measured = Result { if outcome.value == nil { try body() } }
        if Files.exists(file) { try Files.removeDurably(file) }
        thread.join()
        try measured.get()
        let output = try outcome.value?.get() ?? ""
        guard let rate = Double(output.filter { !$0.isNewline }) else {
            throw LabError("\(Self.program) printed no rate: \(output)")
        }
        // The statement that each of the program's sessions started last would otherwise keep its backend.
        try Session(endpoint, within: .seconds(10)).run(
            "select pg_terminate_backend(pid) from pg_stat_activity where usename = 'app'")
        return rate
    }
}
