import Consensus
import Control
import FoundationEssentials
import Glibc
import Platform
import Supervision

/// The member's stored state: the durable state in two slots, the promise in tmpfs, and the lock that keeps a
/// second agent out.
struct StateDirectory {
    struct Loaded {
        var durable: DurableState
        var promise: Promise?
        var notices: [String]
    }

    let path: String
    let runtime: String
    private(set) var file: TwoSlotFile
    private let lock: FileLock
    private let boot: String

    init(path: String, runtime: String) throws {
        self.path = path
        self.runtime = runtime
        // Every user may enter the runtime directory, because the control socket checks permissions itself.
        let places: [(key: String, path: String, mode: UInt32)] = [
            ("state_directory", path, 0o700), ("runtime_directory", runtime, 0o755),
        ]
        for place in places {
            do { try Files.makeDirectory(place.path, mode: place.mode) } catch {
                throw Self.unusable(place.key, place.path, error)
            }
        }
        do { lock = try Files.lock("\(path)/lock") } catch let held as FileLock.Held {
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

    /// Loads the state, or creates a new instance where there is none. A corrupt state is never replaced.
    mutating func load(member: MemberID) throws -> Loaded {
        var loaded: Loaded
        switch try read() {
        case .empty:
            let fresh = StateDirectory.fresh(member, .none, nil)
            loaded = Loaded(durable: fresh, notices: [])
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
            loaded = Loaded(durable: durable, notices: [])
            if let damaged {
                loaded.notices.append(
                    "one of the two state files is damaged, so the other one is used: \(damaged)")
            }
        }
        loaded.promise = readPromise()
        // This write reserves the space that later promises need.
        do { try store(loaded.promise) } catch let error as SystemError {
            throw Self.unusable("runtime_directory", runtime, error)
        }
        return loaded
    }

    private mutating func read() throws -> TwoSlotFile.Loaded {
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

    /// The state of a new instance, with an identity that no peer has seen.
    static func fresh(_ member: MemberID, _ data: DataState, _ origin: Belonging?) -> DurableState {
        var state = DurableState(instance: SecureRandom.bytes(8).hexadecimal, member: member)
        state.data.state = data
        state.origin = origin
        return state
    }

    // MARK: the promise

    struct PromiseFile: Codable {
        var boot: String
        /// The promise is nil while none was given; then nothing is known of this boot either.
        var promise: Promise?
    }

    private var promisePath: String { "\(runtime)/promise.json" }

    /// A promise counts only in the boot in which it was given, because its times are of the boot clock.
    private func readPromise() -> Promise? {
        guard let bytes = try? Files.readAll(promisePath, limit: 4096),
            let file = JSON.read(PromiseFile.self, from: bytes),
            file.boot == boot
        else { return nil }
        return file.promise
    }

    /// The file is padded with blanks to this size, so that a shorter promise overwrites a longer one.
    private static let promiseBytes = 1024

    /// Overwrites the promise in tmpfs at each heartbeat, without fsync. The write needs no new space, so a
    /// full disk does not cost the member its vote.
    func store(_ promise: Promise?) throws {
        let text = try JSONEncoder().encode(PromiseFile(boot: boot, promise: promise))
        precondition(text.count <= Self.promiseBytes, "a promise of \(text.count) bytes")
        let blanks = [UInt8](repeating: UInt8(ascii: " "), count: Self.promiseBytes - text.count)
        try Files.overwrite(promisePath, Array(text) + blanks, mode: 0o600)
    }
}
