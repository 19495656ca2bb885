import Config
import Consensus
import Platform
import Supervision

/// A read-only view of the node's state machine, for the agent's command handlers and other components. It
/// may be used only on the control thread. Only `Agent` changes the node.
protocol NodeView: AnyObject {
    /// The configuration as of the last reload.
    var configuration: Configuration { get }
    var settings: NodeSettings { get }
    /// The committed version of the cluster document, which is the cluster's replicated state; nil while this
    /// node is in no cluster.
    var document: ClusterDocument? { get }
    /// The member that currently accepts writes; nil if this node knows of none.
    var openPrimary: MemberID? { get }
    /// The epoch (the election term of the promotion) in which this node serves as the primary; nil if it is
    /// not serving as the primary.
    var servedEpoch: Term? { get }
    /// Whether this primary is about to stop, and only lets its open transactions finish.
    var isDraining: Bool { get }
    /// How far this agent has got in writing its state file. Every message to a peer carries this value.
    var stateSequence: StateSequence { get }
    /// The findings that the state machine contributes to `matriarch doctor`.
    var findings: [DiagnosticFinding] { get }
    var request: NodeRequest { get }
    /// Returns the current status, with ages converted to dates.
    func status() -> StatusReport
    func explanation() -> ClusterExplanation
    func checkList() -> [MemberCheck]
    func refusal(of change: SettingsChange) -> String?
    func previewRemoval(of member: MemberID) -> MemberCommandPreview
    func previewDemotion(of member: MemberID) -> MemberCommandPreview
}

extension NodeView {
    var me: MemberID { settings.member.id }
    /// The members that run Postgres.
    var dataMembers: [MemberID] { document?.members.filter { $0.kind == .data }.map(\.id) ?? [] }
}

/// A function that submits a command to the node. `answer` is called on the control thread when the node has
/// answered.
typealias NodeRequest = (Command, _ answer: @escaping (CommandAnswer) -> Void) -> Void

/// Holds the node and its configuration for `Agent`. The agent's other components see this object as a
/// `NodeView`.
final class LocalNode: NodeView {
    var node: Node
    var configuration: Configuration
    /// The function that submits commands to the node. `Agent` replaces the empty default before any other
    /// component runs.
    var request: NodeRequest = { _, _ in }

    init(_ node: Node, _ configuration: Configuration) {
        self.node = node
        self.configuration = configuration
    }

    var settings: NodeSettings { node.settings }
    var document: ClusterDocument? { node.document }
    var openPrimary: MemberID? { node.openPrimary }
    var servedEpoch: Term? { node.servedEpoch }
    var isDraining: Bool { node.isDraining }
    var stateSequence: StateSequence { node.stateSequence }
    var findings: [DiagnosticFinding] { node.leaseFinding.map { [$0] } ?? [] }
    func status() -> StatusReport { StatusPublisher.dated(node.status(at: BootClock.now())) }
    func explanation() -> ClusterExplanation { node.explanation(at: BootClock.now()) }
    func refusal(of change: SettingsChange) -> String? { node.refusal(ofSettings: change) }
    func checkList() -> [MemberCheck] { node.checkList(at: BootClock.now()) }
    func previewRemoval(of member: MemberID) -> MemberCommandPreview { node.previewRemoval(of: member) }
    func previewDemotion(of member: MemberID) -> MemberCommandPreview { node.previewDemotion(of: member) }
}
