internal import Platform

/// The saved state of a `KeptSession`, a session that the proxy can move to another primary. The proxy hands
/// this record to its new binary during an upgrade, in addition to the session's `FollowedSessionRecord`.
struct KeptSessionRecord {
    var transcript = SessionProtocolState()
    var startup: [UInt8] = []
    var isEncrypted = false
    var serverKey: [UInt8] = []
    var rotations = CredentialRotationCounts()

    init(_ kept: KeptSession) {
        (transcript, startup, isEncrypted) = (kept.transcript, kept.startup, kept.isEncrypted)
        serverKey = kept.worker.cancelHandler.keys.current(kept.flow.cancelKey) ?? []
        rotations = kept.rotations
    }

    // MARK: As text

    var flags: [(name: String, isSet: Bool)] {
        [
            ("tls", isEncrypted), ("challenged", transcript.login.wasChallenged),
            ("incomplete", transcript.settings.isIncomplete),
            ("failed", transcript.isBatchFailed), ("unlisted", transcript.prepared.isIncomplete),
        ]
    }

    func pairs(_ payload: inout UpgradeState.Payload) -> [(String, String)] {
        func list(_ items: some Sequence<[UInt8]>) -> String {
            items.sorted { $0.lexicographicallyPrecedes($1) }.map { payload.load($0) }.joined(separator: ",")
        }
        let calls = transcript.namingStatements.flatMap { name, calls in calls.map { (name, $0) } }
        let unnamed =
            switch transcript.unnamed {
            case .known(let parse): list([parse])
            case .none, .unknown, .lost: "\(transcript.unnamed)"
            }
        return [
            ("startup", list([startup])),
            ("unnamed", unnamed),
            ("names", list(transcript.settings.names)),
            ("parameters", list(transcript.parameters.values)),
            ("server_key", list([serverKey])), ("exchange", list([transcript.login.exchange])),
            ("proof", list([transcript.login.proof?.base64 ?? []])),
            ("calls", list(calls.map { $0 + [0] + $1.name.bytes + [0] + $1.isLocal.bytes })),
            ("words", list([transcript.scanner.words.bytes])),
            ("hazards", "\(transcript.settings.hazards.rawValue)"), ("rotations", rotations.text),
            ("prepared", list([transcript.prepared.recordBytes])),
            ("dialects", list([[UInt8](packing: transcript.prepared.dialects.map(\.values))])),
            ("dormant", list(transcript.prepared.dormant.values.map(\.bytes))),
        ]
    }

    init?(
        _ fields: KeyValueFields, flags: [Substring], flow: ProtocolMessageTracker,
        _ payload: UpgradeState.Payload
    ) {
        func list(_ key: String) -> [[UInt8]] {
            (fields[key] ?? "").split(separator: ",").compactMap { payload.unload(String($0)) }
        }
        guard let startup = list("startup").first, case .packet = StartupPacket.parse(startup) else {
            return nil
        }
        (self.startup, isEncrypted, transcript.flow) = (startup, flags.contains("tls"), flow)
        serverKey = list("server_key").first ?? []
        let states = [SessionProtocolState.UnnamedStatementState.none, .lost]
        transcript.unnamed =
            list("unnamed").first.map { .known($0) } ?? states.first { "\($0)" == fields["unnamed"] }
            ?? .unknown
        transcript.settings.names = Set(list("names"))
        transcript.settings.isIncomplete = flags.contains("incomplete")
        transcript.settings.hazards = SessionStateHazards(rawValue: fields.number("hazards") ?? 0)
        guard let words = list("words").first.flatMap(WordFilter.init) else { return nil }
        transcript.scanner.words = words
        rotations = CredentialRotationCounts(text: fields["rotations"])
        for entry in list("calls") {
            let parts = entry.split(separator: 0, omittingEmptySubsequences: false)
            guard parts.count == 3 else { return nil }
            transcript.namingStatements[Array(parts[0]), default: []]
                .insert(SettingCall(name: SQLValue(bytes: parts[1]), isLocal: SQLValue(bytes: parts[2])))
        }
        for body in list("parameters") { _ = transcript.note(parameter: ProtocolMessage("S", body)) }
        (transcript.isBatchFailed, transcript.prepared.isIncomplete) = (
            flags.contains("failed"), flags.contains("unlisted")
        )
        transcript.prepared.recordBytes = list("prepared").first ?? []
        transcript.prepared.dialects = (list("dialects").first?.unpacked ?? []).map(ParseSettings.init)
        for bytes in list("dormant") {
            guard let statement = DormantStatement(bytes: bytes) else { return nil }
            transcript.prepared.dormant[statement.key] = statement
        }
        transcript.login.wasChallenged = flags.contains("challenged")
        transcript.login.exchange = list("exchange").first ?? []
        transcript.login.proof = list("proof").first.flatMap {
            $0.isEmpty ? nil : ScramSecret(base64: $0[...])
        }
    }
}

extension SQLValue {
    /// The serialized form of this value, with one space-separated word for each part. A word is `'` followed
    /// by a known text, or the number of a parameter, or `?` for an unknown part. A text with a space is
    /// written as unknown, which loses nothing because no setting's name contains a space.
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
