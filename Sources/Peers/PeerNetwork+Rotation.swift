import Platform

/// Moves the links from one secret to the next (peers: Rotation of the secret).
extension PeerNetwork {
    var refusalOfRetiredSecret: RefusalReason {
        .retiredSecret(file: ring?.file ?? "cluster_secret_file", node: local.nodeName)
    }

    func isSecretValid(of link: Link, for peer: PeerIdentity) -> Bool {
        guard let ring, let secret = link.secret else { return true }
        return ring.accepts(secret, from: peer)
    }

    /// Ends an open link whose secret is no longer valid for its peer. A member gets time to replace it.
    func review(_ link: Link) {
        guard let peer = link.peer, !isSecretValid(of: link, for: peer) else { return }
        guard ring?.isMember(peer) == true else {
            return link.end(.refused(refusalOfRetiredSecret), farewell: refusalOfRetiredSecret)
        }
        expire(link)
    }

    private func expire(_ link: Link) {
        let key = ObjectIdentifier(link)
        guard expiries[key] == nil else { return }
        expiries[key] = loop.after(limits.replacement) { [weak self, weak link] in
            self?.expiries[key] = nil
            link?.end(.dropped)
        }
    }

    // MARK: Successors

    /// Dials a successor with the present secret, once either end is about to end the link. Before that the
    /// peer may lack the secret, and would log a refusal.
    func replaceIfOutdated(_ dialer: Dialer) {
        guard !isClosed, dialer.successor == nil, dialer.successorTimer == nil, let ring,
            let link = dialer.link, let peer = link.peer, let secret = link.secret, secret != ring.current,
            !ring.accepts(secret, from: peer) || !ring.behind.contains(local.nodeName),
            let address = dialer.dialled
        else { return }
        guard let socket = try? Sockets.connect(to: address),
            let successor = begin(socket, direction: link.direction, remote: link.remote, isConnected: false)
        else { return replaceLater(dialer) }
        dialer.successor = successor
        setConnectDeadline(of: successor, limits.patientConnect)
    }

    private func replaceLater(_ dialer: Dialer) {
        dialer.successorTimer = loop.after(limits.longestRetry) { [weak self, weak dialer] in
            guard let self, let dialer else { return }
            dialer.successorTimer = nil
            self.replaceIfOutdated(dialer)
        }
    }

    /// Requests go out on the successor from now on. The delegate notices nothing.
    func promote(_ successor: Link, to peer: PeerIdentity, of dialer: Dialer) {
        guard let link = dialer.link, dialer.isLinked(to: peer) else {
            // Another process answers there now, so the usual way must find it.
            dialer.link?.end(.dropped)
            return successor.end(.dropped)
        }
        (dialer.link, dialer.successor) = (successor, nil)
        replaced.append(link)
        expire(link)
        replaceIfOutdated(dialer)
    }

    func abandonSuccessor(of dialer: Dialer) {
        dialer.successor?.end(.dropped)
        if let timer = dialer.successorTimer { loop.cancel(timer) }
        dialer.successorTimer = nil
    }

    // MARK: Ends

    /// Takes the end of a link that a rotation accounts for. Nobody is told of such an end.
    func isEndPartOfRotation(_ link: Link, _ end: LinkEnd) -> Bool {
        if let timer = expiries.removeValue(forKey: ObjectIdentifier(link)) { loop.cancel(timer) }
        if let place = replaced.firstIndex(where: { $0 === link }) {
            replaced.remove(at: place)
            return true
        }
        guard case .outgoing(let endpoint) = link.direction, let dialer = dialers[endpoint] else {
            return false
        }
        if dialer.successor === link {
            dialer.successor = nil
            replaceLater(dialer)
            return true
        }
        guard dialer.link === link, case .refused(let reason) = end else { return false }
        return dialsWithOtherSecret(dialer, after: reason)
    }

    /// Offers the former secret where the present one was refused and a member that is behind may answer.
    /// Only the hello tells who answers at a seed's address.
    private func dialsWithOtherSecret(_ dialer: Dialer, after reason: RefusalReason) -> Bool {
        // A listener that has a certificate answers an unknown secret with that.
        let isUnknown = if case .proofRefused = reason { true } else { reason == .noSecret }
        guard isUnknown, !dialer.offersFormer, formerTLS != nil, let ring,
            dialer.expected.map({ ring.behind.contains($0) }) ?? !ring.behind.isEmpty
        else { return false }
        dialer.link = nil
        dial(dialer, withFormerAt: dialer.dialled)
        return true
    }

    /// How long a dialer waits after a refusal. A member may have got the present secret during an attempt
    /// with the former one, or this node may have: the next attempt succeeds then.
    func waitAfterRefusal(of link: Link, _ dialer: Dialer) -> Duration {
        let isOutdated = ring.map { $0.current != link.offeredSecret } ?? false
        return isOutdated && dialer.expected != nil ? limits.longestRetry : limits.refusedRetry
    }
}
