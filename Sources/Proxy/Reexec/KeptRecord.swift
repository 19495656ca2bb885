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
    var rotations = Rotations()
    /// The address that the server sees, once a relay has the connection.
    var relayedFrom: SocketAddress?
    /// These are nil once a relay has them.
    var clientTLS: TLSLeg?
    var serverTLS: TLSLeg?

    init(_ kept: KeptSession) {
        (transcript, startup, isEncrypted) = (kept.transcript, kept.startup, kept.isEncrypted)
        serverKey = kept.worker.cancelHandler.keys.current(transcript.cancelKey) ?? []
        (clientTLS, serverTLS) = (kept.session.clientTLS, kept.session.serverTLS)
        (relayedFrom, rotations) = (kept.session.relayedFrom, kept.rotations)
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
        let calls = transcript.namingStatements.flatMap { name, calls in calls.map { (name, $0) } }
        // Release 0.4 reads this list instead of the calls.
        let naming = calls.compactMap { name, call -> [UInt8]? in
            guard case .parameter(let number) = call.name.parts.first else { return nil }
            return UInt32(clamping: number).bigEndianBytes + name
        }
        let unnamed =
            switch transcript.unnamed {
            case .known(let parse): list([parse])
            case .none, .unknown, .lost: "\(transcript.unnamed)"
            }
        let flags = [
            ("tls", isEncrypted), ("batch", transcript.isBatchOpen), ("answer", transcript.hasAnswerBegun),
            ("challenged", transcript.login.wasChallenged), ("incomplete", transcript.settings.isIncomplete),
            ("unread", transcript.hasUnreadPast), ("failed", transcript.isBatchFailed),
            ("unlisted", transcript.prepared.isIncomplete),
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
            ("calls", list(calls.map { $0 + [0] + $1.name.bytes + [0] + $1.isLocal.bytes })),
            ("words", list([transcript.scanner.words.bytes])),
            ("hazards", "\(transcript.settings.hazards.rawValue)"), ("rotations", rotations.text),
            ("prepared", list([transcript.prepared.recordBytes])),
            ("dialects", list([[UInt8](packing: transcript.prepared.dialects.map(\.values))])),
            ("dormant", list(transcript.prepared.dormant.values.map(\.bytes))),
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
        transcript.settings.hazards = Hazards(rawValue: fields.number("hazards") ?? 0)
        let words = list("words").first.flatMap(WordFilter.init)
        transcript.scanner.words = words ?? WordFilter()
        transcript.hasUnreadPast = words == nil || flags.contains("unread")
        rotations = Rotations(text: fields["rotations"])
        for entry in list("calls") {
            let parts = entry.split(separator: 0, omittingEmptySubsequences: false)
            guard parts.count == 3 else { return nil }
            transcript.namingStatements[Array(parts[0]), default: []]
                .insert(SettingCall(name: SQLValue(bytes: parts[1]), isLocal: SQLValue(bytes: parts[2])))
        }
        for body in list("parameters") { _ = transcript.note(parameter: Frame("S", body)) }
        (transcript.isBatchFailed, transcript.prepared.isIncomplete) = (
            flags.contains("failed"), flags.contains("unlisted")
        )
        transcript.prepared.recordBytes = list("prepared").first ?? []
        transcript.prepared.dialects = (list("dialects").first?.unpacked ?? []).map(Dialect.init)
        for bytes in list("dormant") {
            guard let statement = DormantStatement(bytes: bytes) else { return nil }
            transcript.prepared.dormant[statement.key] = statement
        }
        transcript.cancelKey = list("client_key").first ?? []
        transcript.login.wasChallenged = flags.contains("challenged")
        transcript.login.exchange = list("exchange").first ?? []
        transcript.login.proof = list("proof").first.flatMap {
            $0.isEmpty ? nil : ScramSecret(base64: $0[...])
        }
    }
}

extension SQLValue {
    /// Words that are `'` and a text, the number of a parameter, or `?`. No setting's name has a space.
    fileprivate var bytes: [UInt8] {
        parts.flatMap { part -> [UInt8] in
            switch part {
            case .text(let text) where !text.contains(UInt8(ascii: " ")): [UInt8](" '") + text
            case .parameter(let number): [UInt8](" \(number)")
            default: [UInt8](" ?")
            }
        }
    }

    fileprivate init(bytes: ArraySlice<UInt8>) {
        parts = bytes.split(separator: UInt8(ascii: " ")).map { word -> Part in
            if word.first == UInt8(ascii: "'") { return .text(Array(word.dropFirst())) }
            return UInt16(String(decoding: word, as: UTF8.self)).map { .parameter(Int($0)) } ?? .unknown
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
