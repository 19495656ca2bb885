import Config
import FoundationEssentials
import Migration
import Platform
import Supervision

/// The marker file in the state directory that records that this node has been released from Matriarch's
/// control, or is being released. The file is written before the release changes anything else. The agent,
/// the guard and the proxy then refuse to run until the data is adopted again.
struct ReleaseMarkerFile: Codable {
    /// The cluster's final shared state, which is all that the release needs from the state files. It is nil
    /// once the data directory has been converted for plain Postgres.
    var document: ClusterDocument?
    /// The directory in which the release saves the files that it replaces; nil on a node without data.
    var kept: String?
    /// The lines to print for the operator; nil until the data directory has been converted for plain
    /// Postgres.
    var lines: [String]?

    static func path(_ configuration: Configuration) -> String { configuration.stateDirectory + "/released" }

    static func read(_ configuration: Configuration) throws -> ReleaseMarkerFile? {
        let path = path(configuration)
        guard Files.exists(path) else { return nil }
        let bytes = try Files.readAll(path, limit: 2 * TwoSlotFile.payloadLimit)
        do { return try JSONDecoder().decode(ReleaseMarkerFile.self, from: Data(bytes)) } catch {
            throw StartError(
                "\(path), the file that marks this node as released from Matriarch, is damaged: "
                    + DecodingFailure.explanation(of: error))
        }
    }

    func write(_ configuration: Configuration) throws {
        try Files.replaceDurably(Self.path(configuration), Array(try JSONEncoder().encode(self)))
    }
}

extension Configuration {
    /// The paths of those of the agent's two state files that exist.
    var stateSlots: [String] {
        ["state.a", "state.b"].map { "\(stateDirectory)/\($0)" }.filter(Files.exists)
    }

    /// Whether a release of this node has begun, and the data has not been adopted again since. The data
    /// directory has a marker too, so that the release is still detected if the state directory is lost.
    var isReleased: Bool {
        let isMarked = Files.exists(ReleaseMarkerFile.path(self))
        guard stateSlots.isEmpty else { return isMarked }
        return !postgresInstance.hasAdoptedData && (isMarked || postgresInstance.hasReleaseNote)
    }
}
