import Consensus
import Control
import Platform
import Supervision

/// A state directory that was copied from a member together with its data directory. An agent that started
/// with this state would claim to be that member.
struct CopiedState {
    let path: String
    /// The decoded state; nil if the state files can't be read.
    private let state: DurableState?
    /// The lock on the state directory. It keeps an agent from starting while this value exists.
    private let lock: FileLock

    private static let slots = ["state.a", "state.b"]

    /// Locks the state directory at `path` and reads its state.
    ///
    /// - Returns: nil if the directory has no state files.
    /// - Throws: an error if a running agent uses the directory.
    static func find(in path: String) throws -> CopiedState? {
        guard try slots.contains(where: { try Files.isPresent("\(path)/\($0)") }) else { return nil }
        let lock: FileLock
        do { lock = try Files.lock("\(path)/lock") } catch let held as FileLock.AlreadyLockedError {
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

    /// Whether the copy was taken while the member was being cloned or rewound, so that its data is
    /// inconsistent.
    var isInconsistent: Bool { state?.data.state == .cloning || state?.data.state == .rewinding }

    /// Moves the files into the subdirectory `name`. The state directory itself is not renamed, because it
    /// may be a mount point. `state.a` and `state.b` are moved last, so that a run after an interruption
    /// still detects the copied state and moves the remaining files.
    ///
    /// - Parameter spared: the paths of files that stay in place, because the configuration refers to them.
    /// - Returns: the path of the subdirectory.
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
