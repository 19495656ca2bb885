import Config
import Consensus
import Control
import Glibc
import Peers
import Platform
import Supervision
import TestSupport
import Testing

@testable import matriarchd

/// The files that a rotation reads and writes.
@Suite struct RotationFileTests {
    private let directory: TemporaryDirectory
    private var configuration = Configuration(machine: LocalMachine.facts)
    private let old: ClusterSecret
    private let new = ClusterSecret.random()

    init() throws {
        directory = try TemporaryDirectory("rotation")
        configuration.stateDirectory = directory.path
        configuration.clusterSecretFile = directory.file("etc.secret")
        old = try ClusterSecret.create(directory.file("etc.secret"))
    }

    private var files: SecretFiles { SecretFiles(configuration) }
    private var rotated: RotatedSecret {
        RotatedSecret(current: new.hexadecimal, former: nil, retired: [old.keyIdentity])
    }

    @Test(arguments: [
        ("secret", "secret"), ("secret\n", "secret"), ("\u{FEFF}secret\r\n\r\n", "secret"),
        ("a 'b' \\ :#=\"\n", "a 'b' \\ :#=\""), ("pässwörd€\n", "pässwörd€"), (" secret \t\n", "secret"),
    ])
    func aPasswordFileIsReadAsEditorsSaveIt(content: String, password: String) throws {
        #expect(try PasswordValidator.read(Array(content.utf8)) == password)
    }

    @Test(
        arguments: [
            (Array("".utf8), "is empty"), (Array("\u{FEFF}\r\n".utf8), "is empty"),
            (Array("one\r\ntwo\n".utf8), "several lines"), (Array("one\u{2028}two".utf8), "several lines"),
            (Array("a\tb".utf8), "control character"), ([97, 0, 98], "not UTF-8 text"),
            ([0xFF, 0xFE, 97, 0], "not UTF-8"), (Array(repeating: 97, count: 513), "512 bytes"),
        ] as [([UInt8], String)])
    func aBadPasswordFileIsRefusedWithTheReason(content: [UInt8], reason: String) {
        let problem = #expect(throws: PasswordValidator.InvalidPasswordError.self) {
            try PasswordValidator.read(content)
        }
        #expect(problem?.description.contains(reason) == true)
    }

    @Test func theDocumentWinsOverARetiredSecretAndAnOperatorsOverTheDocument() throws {
        #expect(try configuration.loadProof(rotated: rotated).secret == new)
        #expect(try configuration.loadProof().secret == old)
        let own = ClusterSecret.random()
        try Files.replaceDurably(files.configured, own.fileContent)
        #expect(try configuration.loadProof(rotated: rotated).secret == own)
        #expect(
            try files.store(new, retired: rotated.retired, first: old)?.contains("another secret") == true)
        #expect(try ClusterSecret.load(files.configured) == own)
        #expect(try configuration.loadProof(rotated: rotated).secret == own)
    }

    @Test func aLongerFileIsOverwrittenThroughItsLink() throws {
        let target = directory.file("target")
        let text = String(decoding: old.fileContent, as: UTF8.self).replacing("\n", with: "\r\n")
        try Files.replaceDurably(target, Array(text.utf8))
        try Files.removeDurably(files.configured)
        #expect(symlink(target, files.configured) == 0)
        #expect(try files.store(new, retired: rotated.retired, first: old) == nil)
        #expect(try ClusterSecret.load(target) == new)
    }

    /// A container gets its first secret at each start, also after the document has forgotten that one.
    @Test func aFileThatIsPutBackStaysSuperseded() throws {
        #expect(try files.store(new, retired: rotated.retired, first: old) == nil)
        try Files.replaceDurably(files.configured, old.fileContent)
        let later = RotatedSecret(current: new.hexadecimal, former: nil, retired: [])
        #expect(try configuration.loadProof(rotated: later).secret == new)
    }

    @Test func aRotatedPasswordIsNoDifference() throws {
        var configuration = configuration
        configuration.nodeAddress = "10.0.0.1"
        configuration.operatorPasswordFile = try directory.write("one\n", to: "operator")
        configuration.replicationPasswordFile = try directory.write("two\n", to: "replication")
        let settings = try configuration.nodeSettings()
        var document = ClusterDocument(
            clusterID: "main-1", clusterName: "main", members: [settings.member],
            voters: Voters([settings.member.id]), primaryRegion: configuration.region, lease: settings.lease,
            maximumLagOnFailover: 0, credentials: settings.credentials,
            synchronousMode: .automatic)
        (document.credentials.operatorPassword, document.credentials.replicationPassword) = ("3", "4")
        func reports(isMarked: Bool) -> Int {
            var differences = LocalSettingDifferences(
                configuration, settings.credentials, isReplicationRotated: isMarked)
            return differences.news(document).count { $0.text.contains("password_file") }
        }
        #expect(reports(isMarked: false) == 2)
        document.security = SecurityConfiguration(key: "key")
        document.security?.operatorPasswordRevision = 1
        #expect(reports(isMarked: false) == 1)
        #expect(reports(isMarked: true) == 0)
    }
}
