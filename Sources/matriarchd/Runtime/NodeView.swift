import Config
import Consensus
import Platform
import Supervision

/// What the agent's helpers may read of this node, on the control thread. Only `Agent` changes the node.
protocol NodeView: AnyObject {
    /// The configuration as of the last reload.
    var configuration: Configuration { get }
    var settings: NodeSettings { get }
    /// The committed document; nil while this node is in no cluster.
    var document: ClusterDocument? { get }
    var openPrimary: MemberID? { get }
    var servedEpoch: Term? { get }
    var isDraining: Bool { get }
    var life: StateSequence { get }
    /// What the node itself has for `matriarch doctor`.
    var findings: [Finding] { get }
    var request: NodeRequest { get }
    /// The status at this moment, with dates.
    func status() -> StatusReport
    func explanation() -> Explanation
    func checkList() -> [MemberCheck]
    func refusal(of change: SettingsChange) -> String?
    func previewRemoval(of member: MemberID) -> MemberPreview
    func previewDemotion(of member: MemberID) -> MemberPreview
}

extension NodeView {
    var me: MemberID { settings.member.id }
    /// The members that have a Postgres.
    var dataMembers: [MemberID] { document?.members.filter { $0.kind == .data }.map(\.id) ?? [] }
}

/// Hands a command to the node. The answer comes later, on the control thread.
typealias NodeRequest = (Command, _ answer: @escaping (CommandAnswer) -> Void) -> Void

/// Holds the node and its configuration for `Agent`, which gives it to its helpers as a `NodeView`.
final class LocalNode: NodeView {
    var node: Node
    var configuration: Configuration
    /// `Agent` sets it before any helper runs.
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
    var life: StateSequence { node.life }
    var findings: [Finding] { node.leaseFinding.map { [$0] } ?? [] }
    func status() -> StatusReport { StatusPublisher.dated(node.status(at: BootClock.now())) }
    func explanation() -> Explanation { node.explanation(at: BootClock.now()) }
    func refusal(of change: SettingsChange) -> String? { node.refusal(ofSettings: change) }
    func checkList() -> [MemberCheck] { node.checkList(at: BootClock.now()) }
    func previewRemoval(of member: MemberID) -> MemberPreview { node.previewRemoval(of: member) }
    func previewDemotion(of member: MemberID) -> MemberPreview { node.previewDemotion(of: member) }
}
