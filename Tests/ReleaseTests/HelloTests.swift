import Config
import Testing

@testable import Peers

/// The first frame of a link, which is no JSON.
@Suite struct HelloTests {
    /// The hello of a made-up node of `version`.
    static func hello(of version: String) -> HelloFrame {
        HelloFrame(
            LocalIdentity(
                clusterName: "main", nodeName: "pg1", instance: "0123456789abcdef", nonce: .max - 1,
                agentVersion: version, advertised: Endpoint(host: "10.0.0.1", port: 5501)))
    }

    private func payload(of recording: Recording) throws -> [UInt8] {
        try recording.lines(of: "hello.txt").joined().split(separator: " ").map {
            try #require(UInt8($0, radix: 16))
        }
    }

    @Test func itIsReadWholeAndStillSaid() throws {
        let recording = Recording.newest
        let bytes = try payload(of: recording)
        let heard = try HelloFrame(payload: bytes)
        #expect(heard.agentVersion.hasPrefix(recording.release + "."))
        var expected = Self.hello(of: heard.agentVersion)
        expected.versions = heard.versions
        #expect(heard == expected)
        #expect(heard.payload.starts(with: bytes))
    }

    @Test func thisCodeSharesAProtocolWithTheNewestRelease() throws {
        let theirs = try HelloFrame(payload: payload(of: .newest))
        #expect(theirs.versions.overlaps(Self.hello(of: MatriarchVersion.version).versions))
    }
}
