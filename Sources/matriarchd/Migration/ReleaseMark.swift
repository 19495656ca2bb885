import Config
import FoundationEssentials
import Migration
import Platform
import Supervision

/// The file in the state directory that says that this node is released, or is being released. It is written
/// before the first change, and no agent, guard or proxy runs while it counts.
struct ReleaseMark: Codable {
    /// All that the release needs of the state; nil once the data is plain.
    var document: ClusterDocument?
    /// The directory for the previous files; nil on a node without data.
    var kept: String?
    /// What the operator is told; nil until the data is plain.
    var lines: [String]?

    static func path(_ configuration: Configuration) -> String { configuration.stateDirectory + "/released" }

    static func read(_ configuration: Configuration) throws -> ReleaseMark? {
        let path = path(configuration)
        guard Files.exists(path) else { return nil }
        let bytes = try Files.readAll(path, limit: 2 * TwoSlotFile.payloadLimit)
        do { return try JSONDecoder().decode(ReleaseMark.self, from: Data(bytes)) } catch {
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
    var stateSlots: [String] {
        ["state.a", "state.b"].map { "\(stateDirectory)/\($0)" }.filter(Files.exists)
    }

    /// True from the beginning of a release until `adopt`. The data says so too, in case the state directory
    /// is gone.
    var isReleased: Bool {
        let isMarked = Files.exists(ReleaseMark.path(self))
        guard stateSlots.isEmpty else { return isMarked }
        return !postgresInstance.hasAdoptedData && (isMarked || postgresInstance.hasReleaseNote)
    }
}
