import Peers
import Platform
import Postgres

/// The agent's components that answer operators, other agents and proxies, but make no decisions about the
/// cluster. They read the node through a `NodeView`, and each depends only on the components that are created
/// before it.
struct AgentComponents {
    let sender: EnvelopeSender
    let peers: PeerRequestDispatcher
    let clock: ClockWatch
    let peerProxies: PeerProxyPorts
    let proxyHandler: ProxyQuestionHandler
    let inquiries: PostgresQueryService
    let doctor: Doctor
    let checks: ChecksHandler
    let hookTest: HookTestHandler
    let hookDelegation: HookDelegation
    let settings: SettingsHandler
    let access: AccessHandler
    let sessions: SessionsHandler
    let sessionOrders: ProxySessionCommandRelay
    let sessionWatch: MovedSessionReporter
    let proxyKeys: ProxyKeyWriter
    let certificates: CertificateHandler
    let rotation: RotationHandler
    let accounts: AccountHandler
    let repository: RepositoryHandler
    let backups: BackupHandler
    let restorer: RestoreHandler
    let verifier: VerifyHandler
    let upgrade: UpgradeHandler
    let rollback: RollbackHandler
    let switchovers: SwitchoverRetrier
    let schedule: ScheduledCommandRunner

    init(
        node: any NodeView, loop: EventLoop, network: PeerNetwork, journal: EventJournal,
        clients: ClientFinder, writeProbe: WriteProbe
    ) throws(SystemError) {
        sender = EnvelopeSender(node: node, network: network)
        peers = PeerRequestDispatcher(node: node, loop: loop, sender: sender, journal: journal)
        clock = ClockWatch(node: node, peers: peers)
        peerProxies = PeerProxyPorts(node: node, peers: peers)
        proxyKeys = ProxyKeyWriter(node: node, loop: loop)
        proxyHandler = ProxyQuestionHandler(
            node: node, loop: loop, peers: peers, clients: clients, writeProbe: writeProbe, keys: proxyKeys)
        inquiries = PostgresQueryService(node: node, loop: loop, peers: peers)
        doctor = try Doctor(node: node, loop: loop, peers: peers, network: network)
        checks = ChecksHandler(node: node, loop: loop, peers: peers)
        hookTest = HookTestHandler(node: node, loop: loop, peers: peers)
        hookDelegation = HookDelegation(node: node, loop: loop, peers: peers)
        settings = SettingsHandler(node: node, loop: loop, peers: peers, inquiries: inquiries)
        access = AccessHandler(node: node, loop: loop, peers: peers)
        sessions = SessionsHandler(node: node, loop: loop, peers: peers, clients: clients)
        sessionOrders = ProxySessionCommandRelay(node: node, loop: loop, peers: peers)
        sessionWatch = MovedSessionReporter(node: node)
        certificates = CertificateHandler(node: node)
        rotation = RotationHandler(node: node)
        accounts = AccountHandler(node: node, loop: loop, peers: peers)
        repository = RepositoryHandler(node: node, loop: loop, peers: peers)
        backups = BackupHandler(node: node, loop: loop, peers: peers, clock: clock)
        restorer = RestoreHandler(node: node, loop: loop, peers: peers)
        verifier = VerifyHandler(node: node, loop: loop, peers: peers, restorer: restorer, clock: clock)
        upgrade = UpgradeHandler(node: node, loop: loop, peers: peers)
        rollback = RollbackHandler(node: node, loop: loop, peers: peers)
        switchovers = SwitchoverRetrier(node: node, loop: loop, backups: backups)
        schedule = ScheduledCommandRunner(
            node: node, loop: loop, switchovers: switchovers, inquiries: inquiries, clock: clock)
    }
}
