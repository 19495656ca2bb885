import Config
import Control
import Importing
import Platform

/// Implements `matriarch import patroni` and `matriarch import repmgr`, which convert a configuration file of
/// those tools and print it as a matriarch.conf.
struct ImportCommand: Subcommand {
    let conversation: AgentClient
    let configuration: Configuration

    /// The result of the import, as `--json` prints it.
    private struct ImportJSONOutput: Encodable {
        let configuration: String
        let sources: [String]
        let settings: [String: String]
        let suggestions: [ConfigurationImportResult.ImportedSetting]
        let remarks: [ConfigurationImportResult.ImportRemark]
    }

    func run() -> ExitCode {
        let translation: ConfigurationImportResult
        do { translation = try translate() } catch {
            return fail(.refused, "\(error)")
        }
        guard invocation.wantsJSON else {
            StandardOutput.write(translation.text)
            return .done
        }
        let settings = Dictionary(translation.settings.map { ($0.key, $0.value) }) { $1 }
        StandardOutput.write(
            jsonOf: ImportJSONOutput(
                configuration: translation.text, sources: translation.sources, settings: settings,
                suggestions: translation.suggestions, remarks: translation.remarks))
        return .done
    }

    private func translate() throws(ImportError) -> ConfigurationImportResult {
        let path = invocation[.file] ?? ""
        let secret = configuration.clusterSecretFile ?? "/etc/matriarch/cluster.secret"
        let present = Files.exists(secret) ? secret : nil
        if invocation.entry.id == .importRepmgr {
            return try .ofRepmgr(path, files: LocalMachine.files, secretFile: present)
        }
        return try .ofPatroni(
            path, dynamic: invocation[.dynamic], files: LocalMachine.files, secretFile: present)
    }
}
