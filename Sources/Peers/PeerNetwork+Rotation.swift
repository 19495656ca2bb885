import Platform

/// Moves the links (the TLS connections between agents) to a new cluster secret after a rotation, without
/// interrupting communication (peers: Rotation of the secret).
///
/// An outgoing link that uses the old secret is replaced by a *successor*, which is a second link to the same
/// peer that uses the new secret. A member is *behind* if it may not have received the new secret yet.
extension PeerNetwork {
    var refusalOfRetiredSecret: RefusalReason {
        .retiredSecret(file: ring?.file ?? "cluster_secret_file", node: local.nodeName)
    }

    func isSecretValid(of link: PeerLink, for peer: PeerIdentity) -> Bool {
        guard let ring, let secret = link.secret else { return true }
        return ring.accepts(secret, from: peer)
    }

    /// Closes an open link if its secret is no longer valid for its peer. If the peer is a cluster member,
    /// the link is closed only after `limits.replacement`, so that a replacement link can open first.
    func review(_ link: PeerLink) {
        guard let peer = link.peer, !isSecretValid(of: link, for: peer) else { return }
        guard ring?.isMember(peer) == true else {
            return link.end(.refused(refusalOfRetiredSecret), farewell: refusalOfRetiredSecret)
        }
        expire(link)
    }

    private func expire(_ link: PeerLink) {
        let key = ObjectIdentifier(link)
        guard expiries[key] == nil else { return }
        expiries[key] = loop.after(limits.replacement) { [weak self, weak link] in
            self?.expiries[key] = nil
            link?.end(.dropped)
        }
    }

    // MARK: Replacement links

    /// Opens a replacement link with the current secret, if the dialer's link uses an older secret that one
    /// of the two sides no longer accepts. An earlier attempt would be premature: the peer might not have the
    /// new secret yet, and would log a refusal.
    func replaceIfOutdated(_ dialer: Dialer) {
        guard !isClosed, dialer.successor == nil, dialer.successorTimer == nil, let ring,
            let link = dialer.link, let peer = link.peer, let secret = link.secret, secret != ring.current,
            !ring.accepts(secret, from: peer) || !ring.behind.contains(local.nodeName),
            let address = dialer.dialled
        else { return }
        guard let socket = try? LinkSocketOptions.connect(to: address),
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

    /// Makes the newly opened `successor` the dialer's link, so that new requests use it. The old link stays
    /// open briefly for outstanding answers. The delegate is not notified.
    func promote(_ successor: PeerLink, to peer: PeerIdentity, of dialer: Dialer) {
        guard let link = dialer.link, dialer.isLinked(to: peer) else {
            // The old link is gone, or the replacement has reached a different process. Close both links, and
            // let the normal reconnection find the peer.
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

    // MARK: Closed links

    /// Handles a closed link if the closing was an expected part of a secret rotation, and returns whether
    /// that was the case. Such a closing is neither logged nor reported to the delegate.
    func isEndPartOfRotation(_ link: PeerLink, _ end: LinkCloseReason) -> Bool {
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

    /// Retries with the previous secret if the peer rejected the current secret and may not have received it
    /// yet. Returns whether a retry was started.
    ///
    /// If the peer's name is unknown, as for a seed address, the retry is made whenever any member may lack
    /// the current secret.
    private func dialsWithOtherSecret(_ dialer: Dialer, after reason: RefusalReason) -> Bool {
        // A listener that has a certificate responds to an unknown secret by presenting the certificate. This
        // side reports that response as `.noSecret`.
        let isUnknown = if case .proofRefused = reason { true } else { reason == .noSecret }
        guard isUnknown, !dialer.offersFormer, formerTLS != nil, let ring,
            dialer.expected.map({ ring.behind.contains($0) }) ?? !ring.behind.isEmpty
        else { return false }
        dialer.link = nil
        dial(dialer, withFormerAt: dialer.dialled)
        return true
    }

    /// Returns the delay before a refused link is retried. The delay is short if the link went to a known
    /// member and did not offer the current secret. In that case the member or this node may have received
    /// the current secret during the attempt, so the next attempt is likely to succeed.
    func waitAfterRefusal(of link: PeerLink, _ dialer: Dialer) -> Duration {
        let isOutdated = ring.map { $0.current != link.offeredSecret } ?? false
        return isOutdated && dialer.expected != nil ? limits.longestRetry : limits.refusedRetry
    }
}
