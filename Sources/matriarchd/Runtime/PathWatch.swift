import Peers
import Platform
import Supervision

/// Runs the checks whether large packets reach the other members, as often as the node asks for them.
final class PathWatch {
    private let loop: EventLoop
    private let resolver: Resolver
    /// When the last round of checks began; nil while a round is in progress.
    private var lastRound: Instant? = BootClock.now()
    var onChecked: ([PathCheck]) -> Void = { _ in }

    init(loop: EventLoop, resolver: Resolver) { (self.loop, self.resolver) = (loop, resolver) }

    /// Starts a round of checks if one is due. The agent calls this after every event that the node handles.
    func follow(_ node: Node) {
        guard let lastRound, lastRound.elapsed >= PathCheck.closeInterval,
            lastRound.elapsed >= PathCheck.calmInterval || node.suspectsPacketLoss
        else { return }
        let began = BootClock.now()
        let targets = node.pathsToCheck.compactMap { member in address(of: member).map { (member.id, $0) } }
        self.lastRound = targets.isEmpty ? began : nil
        var (checks, left) = ([PathCheck](), targets.count)
        for (member, address) in targets {
            PacketSizeProbe.run(to: address, on: loop) { [weak self] result in
                if let result {
                    checks.append(
                        PathCheck(to: member, lostBytes: result.lostBytes, passedBytes: result.passedBytes))
                }
                left -= 1
                guard left == 0, let self else { return }
                self.lastRound = began
                onChecked(checks.sorted { $0.member < $1.member })
            }
        }
    }

    /// Returns the address of the member's agent. A host name was already resolved for the link to that
    /// agent.
    private func address(of member: Member) -> SocketAddress? {
        let port = UInt16(clamping: member.peerPort)
        return SocketAddress(host: member.address, port: port)
            ?? resolver.known(member.address, port: port).first
    }
}
