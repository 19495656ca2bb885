import Consensus
import FoundationEssentials
import Supervision

@testable import Config
@testable import Control
@testable import HTTP
@testable import Peers
@testable import Platform
@testable import Proxy

// What strangers, peers and people can have us read. Whatever it is, it must neither crash nor hang nor take
// memory without bound: libFuzzer looks for what does. `make fuzz`.

/// Values that must come back as they were from what we write of them.
private func expectReturn<Value: Equatable>(_ value: Value, _ again: Value?) {
    if again != value { fatalError("came back as \(String(describing: again)): \(value)") }
}

private func readPeer(_ bytes: [UInt8]) {
    var decoder = FrameDecoder(limit: PeerLimits().frameBytes)
    bytes.withUnsafeBytes { decoder.append($0) }
    while let frame = try? decoder.next() {
        switch frame.kind {
        case .hello:
            if let hello = try? HelloFrame(payload: frame.payload) {
                expectReturn(hello, try? HelloFrame(payload: hello.payload))
            }
        case .refusal: _ = RefusalFrame.text(of: frame.payload)
        case .message: readEnvelope(frame.payload)
        }
    }
}

private func readEnvelope(_ bytes: [UInt8]) {
    guard let envelope = try? EnvelopeCodec.decode(bytes) else { return }
    _ = envelope.coalescing
    if let written = try? EnvelopeCodec.encode(envelope) {
        expectReturn(envelope, try? EnvelopeCodec.decode(written))
    }
}

/// As a file, and as what is in one: no fuzzer guesses a checksum.
private func readState(_ bytes: [UInt8]) {
    if case .good(let payload, let sequence) = TwoSlotFile.decode(bytes, of: "state") {
        expectReturn(bytes, TwoSlotFile.encode(payload, sequence))
    }
    guard let state = try? JSONDecoder().decode(DurableState.self, from: Data(bytes)) else { return }
    let written = try? JSONEncoder().encode(state)
    expectReturn(state, written.flatMap { try? JSONDecoder().decode(DurableState.self, from: $0) })
}

/// What each member would make of it, and show of it over HTTP.
private func readDocument(_ bytes: [UInt8]) {
    guard let document = try? JSONDecoder().decode(ClusterDocument.self, from: Data(bytes)) else { return }
    let written = try? JSONEncoder().encode(document)
    expectReturn(document, written.flatMap { try? JSONDecoder().decode(ClusterDocument.self, from: $0) })
    for member in document.members.prefix(3) {
        var state = DurableState(instance: member.instance, member: member.id)
        state.hard.accepted = Entry(version: Version(term: 1, index: 1), document: document)
        (state.hard.term, state.hard.committed) = (1, state.hard.accepted)
        let settings = NodeSettings(
            member: member, clusterName: document.clusterName, seeds: [], bootstrapExpect: nil,
            primaryRegion: member.region, lease: .seconds(5), heartbeat: nil, maximumLagOnFailover: 0,
            coldStartWait: .zero, stopTimeout: .zero, credentials: document.credentials, agentVersion: "")
        let now = Instant(nanoseconds: 1)
        var node = Node(
            settings: settings, durable: state, promise: nil, sameBoot: true, nonce: 1, seed: 1, now: now)
        _ = node.step(.tick, at: now)
        _ = node.explanation(at: now)
        let report = AgentStateSnapshot(status: node.status(at: now))
        for path in ["/status", "/metrics", "/ui", "/replica", "/cluster"] {
            _ = Endpoints.find(path)?.answer(
                report, HTTPRequest(path: path, arguments: [], now: Instant(nanoseconds: 1)))
        }
    }
}

private func readControl(_ bytes: [UInt8]) {
    var buffer = bytes
    while case .frame(let frame) = ControlFrame.take(from: &buffer, limit: ControlFrame.requestLimit) {
        _ = ControlFrame.request(frame)
        _ = ControlFrame.answer(frame)
    }
}

private func readClient(_ bytes: [UInt8]) {
    if case .packet(let packet) = StartupPacket.parse(bytes) {
        precondition(packet.length <= bytes.count)
    }
    var opening = TLSFirstPacketClassifier()
    opening.handleClientBytes(bytes)
    opening.handleServerBytes(bytes)
    _ = ProxyControlMessage(String(decoding: bytes, as: UTF8.self))
    readHop(bytes)
}

/// As a header, and as the text in one: no fuzzer guesses a signature.
private func readHop(_ bytes: [UInt8]) {
    let (nonce, keys) = (
        [UInt8](repeating: 1, count: ForwardingRequest.nonceLength), [ProxyForwardingSettings.Key(hex: "00")]
    )
    if case .header(_, let length) = ForwardedClientHeader.parse(bytes, nonce: nonce, keys: keys) {
        precondition(length <= bytes.count)
    }
    let text = String(decoding: bytes, as: UTF8.self)
    if let header = ForwardedClientHeader(KeyValueFields(text)),
        let signed = header.bytes(nonce: nonce, keys: keys)
    {
        precondition(ForwardedClientHeader.parse(signed, nonce: nonce, keys: keys) != .incomplete)
    }
    _ = (try? ClientNetworkAliases(text))?.alias(of: .ipv4([10, 1, 2, 3], port: 1))
    var login = LoginFailureDetector(isEncrypted: false)
    _ = login.handle(bytes)
}

/// Pieces that 0xFF parts, from client and server in turn; and the server's as answers to the proxy itself.
private func readSession(_ bytes: [UInt8]) {
    var transcript = SessionProtocolState()
    if bytes.count % 2 == 1 { transcript.unnamed = .lost }
    if bytes.count % 3 == 1 {
        transcript.prepared.arrived(with: [DormantStatement(name: [97], text: bytes, types: [0, 0])])
    }
    _ = (NodeTree.call(in: bytes), DormantStatement(bytes: bytes))
    _ = DormantStatement([97], text: bytes, types: [0, 0], isFromSQL: true, in: transcript)
    var reading = SessionImageReader(transcript, user: [], epoch: 1, catalog: nil)
    _ = reading.dialogue.finish()
    var (reader, collector) = (FrameReader(), FrameCollector())
    for (index, piece) in bytes.split(separator: 0xFF, omittingEmptySubsequences: false).enumerated() {
        piece.withUnsafeBytes { piece in
            guard index % 2 == 1 else {
                return precondition(
                    transcript.handleClientBytes(piece, holding: index % 4 == 2) <= piece.count)
            }
            transcript.handleServerBytes(piece)
            var offset = 0
            while let part = reader.next(in: piece, at: &offset) {
                guard let frame = collector.handle(part, limit: 100) else { continue }
                var login = RepeatedLogin(transcript.login, verifier: nil, binding: [1], isStranger: false)
                for _ in 1...2 { _ = try? login.answer(frame) }
                reading.dialogue.handle(frame)
                guard reading.dialogue.isAnswered else { continue }
                let answered = reading.dialogue
                if let image = try? reading.advance() {
                    _ = (image.restoration(for: []), try? image.verify(answered, at: 1))
                }
                _ = reading.dialogue.finish()
            }
        }
    }
    _ = StartupPacket.value(of: "user", in: bytes)
}

/// The first line is the path, the others are arguments.
private func readRequest(_ bytes: [UInt8]) {
    let lines = String(decoding: bytes, as: UTF8.self).split(
        separator: "\n", omittingEmptySubsequences: false)
    guard let path = lines.first, let endpoint = Endpoints.find(String(path)) else { return }
    let arguments = lines.dropFirst().map { line in
        let parts = line.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(
            String.init)
        return (name: parts[0], value: parts.count > 1 ? parts[1] : "")
    }
    let request = HTTPRequest(path: String(path), arguments: arguments, now: BootClock.now())
    _ = endpoint.answer(AgentStateSnapshot(status: StatusReport(cluster: "c", node: "n")), request)
    _ = try? endpoint.question?(request)
}

private func readSettings(_ bytes: [UInt8]) {
    let machine = HostEnvironment(
        hostName: "db1", addresses: ["10.0.0.1"], postgresBinDirectories: ["/usr/lib/postgresql/15/bin"],
        environment: [:])
    let files = ConfigurationFileAccess(
        bytes: { $0 == ConfigurationSources.standardPath ? .success(bytes) : .failure(.missing) },
        names: { _ in .failure(.missing) })
    _ = Configuration.read(ConfigurationSources(machine: machine, files: files))
}

let readers: [String: @Sendable ([UInt8]) -> Void] = [
    "peer": readPeer, "envelope": readEnvelope, "state": readState, "control": readControl,
    "client": readClient, "request": readRequest, "settings": readSettings, "document": readDocument,
    "session": readSession,
]
