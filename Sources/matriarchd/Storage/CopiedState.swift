import Consensus
import Control
import Platform
import Supervision

/// A member's state directory that was copied together with its data. An agent that started with it would
/// claim to be that member.
struct CopiedState {
    let path: String
    /// Nil when the state can't be read.
    private let state: DurableState?
    /// Keeps an agent from starting meanwhile.
    private let lock: FileLock

    private static let slots = ["state.a", "state.b"]

    /// - Returns: nil where there is no state.
    /// - Throws: when an agent uses the directory.
    static func find(in path: String) throws -> CopiedState? {
        guard slots.contains(where: { Files.exists("\(path)/\($0)") }) else { return nil }
        let lock: FileLock
        do { lock = try Files.lock("\(path)/lock") } catch let held as FileLock.Held {
            throw StartError(
                "a running agent uses state_directory = '\(path)' (\(held)). A copy of a "
                    + "member's data can't share directories with a running member. Give the copy "
                    + "its own data_directory and state_directory"
            )
        }
        var file = TwoSlotFile(directory: path)
        guard case .loaded(let bytes, _, _) = try file.load() else {
            return CopiedState(path: path, state: nil, lock: lock)
        }
        return CopiedState(path: path, state: JSON.read(DurableState.self, from: bytes), lock: lock)
    }

    var document: ClusterDocument? { state?.hard.committed?.document }

    var isTorn: Bool { state?.data.state == .cloning || state?.data.state == .rewinding }

    /// Moves the files into a directory inside, since the state directory may be a mount point. The slots go
    /// last, so that a repeated run finds the rest.
    ///
    /// - Parameter spared: files that the configuration names.
    /// - Returns: where the files are now.
    func setAside(as name: String, sparing spared: [String]) throws -> String {
        let aside = "\(path)/\(name)"
        try Files.makeDirectory(aside)
        let names = try Files.list(path).filter {
            $0 != "lock" && !Files.isDirectory("\(path)/\($0)") && !spared.contains("\(path)/\($0)")
        }
        for group in [names.filter { !Self.slots.contains($0) }, names.filter(Self.slots.contains)] {
            for name in group { try Files.move("\(path)/\(name)", to: "\(aside)/\(name)") }
            for directory in [aside, path] { try Files.syncDirectory(directory) }
        }
        return aside
    }
}
