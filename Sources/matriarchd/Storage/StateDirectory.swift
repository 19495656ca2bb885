import Consensus
import Control
import FoundationEssentials
import Glibc
import Platform
import Supervision

/// The agent's stored state on this node. It has three parts:
/// - The durable state, in the two files `state.a` and `state.b`.
/// - The promise, in tmpfs. A voter promises the Raft leader not to elect another member before a given time.
/// - A lock that keeps a second agent from using the directory.
struct StateDirectory {
    /// The state that was read at the agent's start, with any warnings for the log.
    struct LoadedState {
        var durable: DurableState
        var promise: Promise?
        var notices: [String]
    }

    let path: String
    let runtime: String
    private(set) var file: TwoSlotFile
    private let lock: FileLock
    private let promiseFile: OpenFile
    private let boot: String

    init(path: String, runtime: String) throws {
        self.path = path
        self.runtime = runtime
        promiseFile = OpenFile(runtime + "/promise.json")
        // Every user may enter the runtime directory, because the control socket checks permissions itself.
        let places: [(key: String, path: String, mode: UInt32)] = [
            ("state_directory", path, 0o700), ("runtime_directory", runtime, 0o755),
        ]
        for place in places {
            do { try Files.makeDirectory(place.path, mode: place.mode) } catch {
                throw Self.unusable(place.key, place.path, error)
            }
        }
        do { lock = try Files.lock("\(path)/lock") } catch let held as FileLock.AlreadyLockedError {
            throw StartError("state_directory = '\(path)': another matriarchd uses it (\(held))")
        } catch let error as SystemError {
            throw Self.unusable("state_directory", path, error)
        }
        file = TwoSlotFile(directory: path)
        do { boot = try BootID.current } catch {
            throw StartError("the kernel's boot ID can't be read: \(error)")
        }
    }

    private static func unusable(_ key: String, _ path: String, _ error: SystemError) -> StartError {
        let advice =
            switch error.code {
            case EROFS: "the directory must be writable, but its file system is mounted read-only"
            case ENOSPC, EDQUOT: "its file system is full: make room there"
            case EIO: "check the disk for faults"
            default:
                "it must be a directory that belongs to the user that runs matriarchd "
                    + "(chown postgres: \(path))"
            }
        return StartError("\(key) = '\(path)': \(error.reason): \(advice)")
    }

    /// Loads the state. If there is none, creates a fresh state with a new instance identifier. If both state
    /// files are corrupt, this function throws and never replaces them.
    mutating func load(member: MemberID) throws -> LoadedState {
        var loaded: LoadedState
        switch try read() {
        case .empty:
            let fresh = StateDirectory.fresh(member, .none, nil)
            loaded = LoadedState(durable: fresh, notices: [])
            Log.notice("starting as a new node: there is no saved cluster state in \(path) yet")
            do { try file.store(StateDirectory.encode(fresh)) } catch {
                throw Self.unusable("state_directory", path, error)
            }
        case .corrupt(let damage):
            throw StartError(
                "the state in \(path) is damaged in both copies "
                    + "(\(damage)). First check the disk for faults. Then wait until another member is the "
                    + "primary. Only then move state.a and state.b away and start matriarchd. This node "
                    + "then rejoins, and its Postgres data may be replaced by a clone of the primary"
            )
        case .loaded(let bytes, _, let damaged):
            let durable = try decode(bytes)
            guard durable.member == member else {
                throw StartError(
                    "the state in \(path) belongs to node_name = '\(durable.member)', but this node is "
                        + "'\(member)': set node_name = '\(durable.member)', or give this node a "
                        + "state_directory of its own"
                )
            }
            loaded = LoadedState(durable: durable, notices: [])
            if let damaged {
                loaded.notices.append(
                    "one of the two state files is damaged, so the other one is used: \(damaged)")
            }
        }
        loaded.promise = readPromise()
        // Writing the promise file now allocates its space, so that later writes succeed even if the file
        // system is full.
        do { try store(loaded.promise) } catch let error as SystemError {
            throw Self.unusable("runtime_directory", runtime, error)
        }
        return loaded
    }

    private mutating func read() throws -> TwoSlotFile.LoadResult {
        if let obstacle = file.obstacle { throw Self.unusable("state_directory", path, obstacle) }
        do { return try file.load() } catch {
            throw StartError(
                "state_directory = '\(path)': \(error): the user that runs matriarchd must be able to read "
                    + "and write this directory"
            )
        }
    }

    private func decode(_ bytes: [UInt8]) throws -> DurableState {
        do { return try JSONDecoder().decode(DurableState.self, from: Data(bytes)) } catch {
            throw StartError(
                "the state in \(path) is intact, but this matriarchd can't read its format "
                    + "(\(DecodingFailure.explanation(of: error))). If it was written by a newer matriarchd, "
                    + "install that version"
            )
        }
    }

    static func encode(_ durable: DurableState) -> [UInt8] {
        do { return Array(try JSONEncoder().encode(durable)) } catch {
            fatalError("internal error: the agent's state can't be encoded: \(error)")
        }
    }

    /// Returns an empty state with a new random instance identifier, which no peer has seen.
    static func fresh(_ member: MemberID, _ data: DataState, _ origin: FormerMembership?) -> DurableState {
        var state = DurableState(instance: SecureRandom.bytes(8).hexadecimal, member: member)
        state.data.state = data
        state.origin = origin
        return state
    }

    // MARK: the promise

    struct PromiseFile: Codable {
        var boot: String
        /// The last promise; nil if none has been given since the machine booted. A restarted agent treats
        /// nil like a reboot.
        var promise: Promise?
    }

    /// Returns the stored promise, or nil if there is none from the current boot. A promise from an earlier
    /// boot is meaningless, because its times refer to the boot clock.
    private func readPromise() -> Promise? {
        guard let bytes = try? Files.readAll(promiseFile.path, limit: 4096),
            let file = JSON.read(PromiseFile.self, from: bytes),
            file.boot == boot
        else { return nil }
        return file.promise
    }

    /// The fixed size of the promise file, in bytes. The content is padded with spaces, so that a shorter
    /// promise completely overwrites a longer one.
    private static let promiseBytes = 1024

    /// Overwrites the promise file in tmpfs, without fsync. This happens at each heartbeat. The write needs
    /// no new space and no new descriptor, so the member can still vote when it has run out of either.
    func store(_ promise: Promise?) throws {
        let text = try JSONEncoder().encode(PromiseFile(boot: boot, promise: promise))
        precondition(text.count <= Self.promiseBytes, "a promise of \(text.count) bytes")
        let blanks = [UInt8](repeating: UInt8(ascii: " "), count: Self.promiseBytes - text.count)
        try promiseFile.overwrite(Array(text) + blanks)
    }
}
