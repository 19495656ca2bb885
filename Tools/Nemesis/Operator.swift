internal import Consensus
internal import Lab

/// The person who runs the cluster: gives commands, edits files, and takes back what was a mistake.
final class Operator {
    /// What is left to do when everything is repaired.
    struct PendingCommand {
        var words: [String]
        var whenDone: () -> Void = {}
    }

    /// Of one command: a rolling restart, a backup or an upgrade.
    static let timeout = Duration.seconds(300)

    let scene: Scene
    let files: MemberFiles
    let history: History
    let auditor: Auditor
    /// Where the commands of the operation at hand are given.
    var desk: ClusterNode
    var pendingCommands: [PendingCommand] = []
    /// What the existing judges found in restored copies.
    var complaints: [String] = []
    var rollbacks: [Rollback] = []
    /// The major version of the data, once it is upgraded.
    var upgradedTo: Int?
    /// The nodes that have the newer minor version installed.
    var updated: Set<String> = []
    var hasRepository = false
    /// Whether there is a backup since the last major upgrade or rollback.
    var hasBackup = false
    var restorable = Restorable()
    private(set) var hasOwnCertificate = false
    private let rootCertificate: String

    var cluster: Cluster { scene.cluster }

    /// The programs of the version that the data has now.
    var programs: String {
        upgradedTo.flatMap { try? PostgresInstallation.installed($0).bin } ?? desk.postgresBin
    }

    init(_ scene: Scene, _ files: MemberFiles, _ history: History) {
        (self.scene, self.files, self.history) = (scene, files, history)
        desk = scene.cluster.nodes[0]
        rootCertificate = scene.cluster.directory + "/shared/root.crt"
        auditor = Auditor(scene, history, rootCertificate: rootCertificate)
    }

    func begin(_ session: Session) throws {
        try auditor.prepare(session)
        try trustTheAgents()
    }

    func perform(_ operation: Operation, seed: UInt64) throws {
        scene.beginFault(seed: seed)
        desk = draw(cluster.nodes)
        let at = history.now
        do {
            let text = try operation.act(self)
            history.note(Operation.Record(operation: operation.name, at: at, what: text))
            printLine("\(Duration.microseconds(at).forPeople)  \(operation.name): \(text)")
        } catch {
            throw LabError("\(operation.name): \(error)")
        }
    }

    func draw<Choice>(_ choices: [Choice]) -> Choice {
        choices[Int.random(in: choices.indices, using: &scene.random)]
    }

    func chance(_ probability: Double) -> Bool { scene.random.chance(probability) }

    /// Notes that something was just done of which no command has told the cluster.
    func unannounced(_ what: String) -> String {
        history.note(.unannounced(what: what, ended: history.now))
        return what
    }

    // MARK: Commands

    /// What became of a command, in words.
    struct Result: CustomStringConvertible {
        var isDone: Bool
        var description: String
    }

    /// Gives a command, and repeats it for a while if its exit code says so.
    ///
    /// - Parameter undo: marks the command as harmful, and takes it back if the cluster accepts it.
    func order(_ words: [String], undo: [String]? = nil) -> Result {
        let end = Moment.current + .seconds(45)
        var order = Fact.Order(words: words.joined(separator: " "), at: history.now, isBad: undo != nil)
        var answer = desk.answer(to: words, within: Self.timeout)
        while answer.status == 69 || answer.status == 75, .current < end {
            pause(.seconds(1))
            answer = desk.answer(to: words, within: Self.timeout)
        }
        order.refusal = answer.refusal
        if let undo, answer.refusal == nil {
            pendingCommands.append(PendingCommand(words: undo))
            order.isGreenAfterwards = auditor.refusal(of: desk) == nil
        }
        history.note(.order(order))
        let text = "matriarch \(order.words)" + (answer.refusal.map { ": refused: \($0)" } ?? "")
        return Result(isDone: answer.refusal == nil, description: text)
    }

    /// Repeats a command until it is accepted: the cluster may still be on its way back from a loss.
    @discardableResult
    func insist(on words: [String]) throws -> String {
        let end = Moment.current + Scene.limit
        while true {
            let answer = desk.answer(to: words, within: Self.timeout)
            guard let refusal = answer.refusal else { return answer.output }
            if .current > end {
                throw LabError("matriarch \(words.joined(separator: " ")) is refused for good: \(refusal)")
            }
            pause(.seconds(1))
        }
    }

    func runPendingCommands() throws {
        while let remedy = scene.misconfigurationRemedies.popLast() {
            // The cluster may still be on its way back from a loss.
            try cluster.until("the primary takes: \(remedy)", within: Scene.limit) {
                (try? Session(desk.entrance, within: .seconds(10)).run(remedy)) != nil
            }
        }
        while let command = pendingCommands.popLast() {
            try insist(on: command.words)
            command.whenDone()
            printLine("           matriarch \(command.words.joined(separator: " "))")
        }
    }

    // MARK: What clients trust

    /// Gives clients the agents' certificate authority, as the manual says.
    func trustTheAgents() throws {
        try cluster.machine.write(try insist(on: ["certificate", "authority"]), to: rootCertificate)
        hasOwnCertificate = false
    }

    /// Gives clients the operator's certificate authority, and no other.
    func trustOwnAuthority() throws {
        try cluster.machine.write(try files.authority(), to: rootCertificate)
        hasOwnCertificate = true
    }
}
