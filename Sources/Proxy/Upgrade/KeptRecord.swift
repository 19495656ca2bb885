internal import CProxyTLS
internal import Glibc
internal import Platform

/// What the next program needs to go on following a kept session. A program that does not know these fields
/// relays the session as any other.
///
/// `@unchecked Sendable`: the thread that made it has let go of it.
struct KeptRecord: Equatable, @unchecked Sendable {
    var transcript = Transcript()
    var startup: [UInt8] = []
    var isEncrypted = false
    var serverKey: [UInt8] = []
    /// The address that the server sees, once a relay has the connection.
    var relayedFrom: SocketAddress?
    /// These are nil once a relay has them.
    var clientTLS: TLSLeg?
    var serverTLS: TLSLeg?

    init(_ kept: KeptSession) {
        (transcript, startup, isEncrypted) = (kept.transcript, kept.startup, kept.isEncrypted)
        serverKey = kept.worker.cancelHandler.keys.current(transcript.cancelKey) ?? []
        (clientTLS, serverTLS) = (kept.session.clientTLS, kept.session.serverTLS)
        relayedFrom = kept.session.relayedFrom
    }

    static func == (left: KeptRecord, right: KeptRecord) -> Bool {
        var payloads = (UpgradeState.Payload(), UpgradeState.Payload())
        return left.pairs(&payloads.0).elementsEqual(right.pairs(&payloads.1), by: ==)
            && payloads.0.bytes == payloads.1.bytes
    }

    // MARK: As text

    func pairs(_ payload: inout UpgradeState.Payload) -> [(String, String)] {
        func list(_ items: some Sequence<[UInt8]>) -> String {
            items.sorted { $0.lexicographicallyPrecedes($1) }.map { payload.load($0) }.joined(separator: ",")
        }
        let naming = transcript.namingStatements.flatMap { name, numbers in
            numbers.map { UInt32(clamping: $0).bigEndianBytes + name }
        }
        let unnamed =
            switch transcript.unnamed {
            case .known(let parse): list([parse])
            case .none, .unknown, .lost: "\(transcript.unnamed)"
            }
        let flags = [
            ("tls", isEncrypted), ("batch", transcript.isBatchOpen), ("answer", transcript.hasAnswerBegun),
            ("challenged", transcript.login.wasChallenged), ("incomplete", transcript.settings.isIncomplete),
        ]
        return [
            ("startup", list([startup])), ("flags", flags.filter(\.1).map(\.0).joined(separator: ",")),
            ("client_frame", transcript.client.text), ("server_frame", transcript.server.text),
            ("unanswered", "\(transcript.unanswered)"), ("status", "\(transcript.status)"),
            ("unnamed", unnamed),
            ("names", list(transcript.settings.names)), ("naming", list(naming)),
            ("parameters", list(transcript.parameters.values)), ("client_key", list([transcript.cancelKey])),
            ("server_key", list([serverKey])), ("exchange", list([transcript.login.exchange])),
            ("proof", list([transcript.login.proof?.base64 ?? []])),
            ("relayed_from", relayedFrom?.description ?? ""),
        ]
    }

    init?(_ fields: Fields, _ payload: UpgradeState.Payload) {
        func list(_ key: String) -> [[UInt8]] {
            (fields[key] ?? "").split(separator: ",").compactMap { payload.unload(String($0)) }
        }
        guard let startup = list("startup").first, case .packet = StartupPacket.parse(startup),
            let client = FrameReader(fields["client_frame"]),
            let server = FrameReader(fields["server_frame"]),
            let unanswered: Int = fields.number("unanswered"), let status: UInt8 = fields.number("status")
        else { return nil }
        let flags = (fields["flags"] ?? "").split(separator: ",")
        (self.startup, isEncrypted, serverKey) = (
            startup, flags.contains("tls"), list("server_key").first ?? []
        )
        relayedFrom = fields["relayed_from"].flatMap { SocketAddress($0) }
        (transcript.client, transcript.server) = (client, server)
        (transcript.unanswered, transcript.status) = (unanswered, status)
        (transcript.isBatchOpen, transcript.hasAnswerBegun) = (
            flags.contains("batch"), flags.contains("answer")
        )
        let states = [Transcript.Unnamed.none, .lost]
        transcript.unnamed =
            list("unnamed").first.map { .known($0) } ?? states.first { "\($0)" == fields["unnamed"] }
            ?? .unknown
        transcript.settings.names = Set(list("names"))
        transcript.settings.isIncomplete = flags.contains("incomplete")
        for entry in list("naming") {
            transcript.namingStatements[Array(entry.dropFirst(4)), default: []]
                .append(Int(bigEndianBytes: entry.prefix(4)))
        }
        for body in list("parameters") { _ = transcript.note(parameter: Frame("S", body)) }
        transcript.cancelKey = list("client_key").first ?? []
        transcript.login.wasChallenged = flags.contains("challenged")
        transcript.login.exchange = list("exchange").first ?? []
        transcript.login.proof = list("proof").first.flatMap {
            $0.isEmpty ? nil : ScramSecret(base64: $0[...])
        }
    }
}

extension UpgradeState {
    /// Leaves the TLS of kept sessions to a relay, and gives the sessions its plain sockets instead.
    ///
    /// - Throws: and then nothing has changed.
    mutating func leaveTLSToRelay() throws(SystemError) {
        var (legs, own, next): ([tls_relayed], [Int32], _) = ([], [], sessions)
        var isLeft = false
        defer {
            for leg in legs {
                close(leg.plain)
                leg.unsent?.deallocate()
            }
            for fd in isLeft ? legs.map(\.socket) : own { close(fd) }
        }
        func relay(_ tls: TLSLeg, _ fd: inout Int32, _ pipe: inout Pipe) throws(SystemError) {
            let (ours, theirs) = try Sockets.pair()
            let unsent = pipe.pending.dropFirst(pipe.written)
            let copy = UnsafeMutableBufferPointer<UInt8>.allocate(capacity: unsent.count)
            _ = copy.initialize(from: unsent)
            legs.append(
                tls_relayed(
                    leg: tls.handle, socket: fd, plain: theirs, unsent: copy.baseAddress,
                    unsent_bytes: copy.count))
            own.append(ours)
            (fd, pipe.pending, pipe.written) = (ours, [], 0)
        }
        for index in next.indices {
            var record = next[index].record
            guard var kept = record.kept, var server = record.server else { continue }
            if let tls = kept.clientTLS.take() { try relay(tls, &record.client, &server.toClient) }
            if let tls = kept.serverTLS.take() {
                kept.relayedFrom = Sockets.localAddress(server.fd)
                try relay(tls, &server.fd, &server.toServer)
            }
            (record.kept, record.server) = (kept, server)
            next[index].record = record
        }
        let code = legs.isEmpty ? 0 : tls_leave_to_relay(legs, legs.count)
        guard code == 0 else { throw SystemError(call: "fork", code: code) }
        (sessions, isLeft) = (next, true)
    }
}
