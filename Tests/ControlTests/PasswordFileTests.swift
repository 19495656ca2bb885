import Config
import Glibc
import Supervision
import TestSupport
import Testing

@testable import matriarchd

/// What `matriarchd --check-config` says of the password files.
@Suite struct PasswordFileTests {
    private func problems(_ key: String, holding text: String, at name: String = "password") throws
        -> [String]
    {
        let directory = try TemporaryDirectory("password")
        _ = try directory.write(text, to: "password")
        let variables = [
            "MATRIARCH_" + key.uppercased(): directory.file(name),
            "MATRIARCH_STATE_DIRECTORY": directory.file("state"),
            "MATRIARCH_DATA_DIRECTORY": directory.file("data"),
        ]
        // Root checks with the rights of the agent's user.
        #expect(chmod(directory.path, 0o755) == 0 && chmod(directory.file("password"), 0o644) == 0)
        let machine = HostEnvironment(
            hostName: "pg1", addresses: ["10.0.0.1"], postgresBinDirectories: [ChosenPostgres.bin],
            environment: variables)
        let files = ConfigurationFileAccess(
            bytes: { _ in .failure(.missing) }, names: { _ in .failure(.missing) })
        let outcome = Configuration.read(ConfigurationSources(machine: machine, files: files))
        guard case .ok(let configuration, _) = outcome else { throw StartError("\(outcome)") }
        return withExtendedLifetime(directory) { configuration.startProblems().filter { $0.contains(key) } }
    }

    @Test(arguments: ["operator_password_file", "replication_password_file"])
    func anEmptyFileIsRefused(_ key: String) throws {
        #expect(try problems(key, holding: "").first?.contains("is empty") == true)
        #expect(try problems(key, holding: "\n").count == 1)
        #expect(try problems(key, holding: "secret\n").isEmpty)
    }

    @Test(arguments: ["operator_password_file", "replication_password_file"])
    func aMissingFileIsRefusedBeforeTheFirstStart(_ key: String) throws {
        #expect(try problems(key, holding: "secret", at: "pasword").first?.contains("no such file") == true)
    }

    @Test func theFirstLineIsReadWithoutWhatAnEditorAdds() throws {
        let directory = try TemporaryDirectory("password")
        var configuration = Configuration.standard
        configuration.operatorPasswordFile = try directory.write(
            "\u{FEFF}se cret  \r\nnote\r\n", to: "password")
        #expect(
            try withExtendedLifetime(directory) { try configuration.credentials() }.operatorPassword
                == "se cret")
    }
}
