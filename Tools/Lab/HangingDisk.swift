internal import CLab
internal import FoundationEssentials
internal import Glibc
internal import Platform

/// A file system of its own in the place of a directory, which can be made to hang: whoever writes then waits
/// in the kernel, where no signal ends it, and reading goes on. For root.
///
/// What the directory held is in it, and its owner stays. It must be let go on before it is removed.
public struct HangingDisk: Sendable {
    public let path: String
    private var image: String { path + ".image" }

    /// Whether this machine can make one: an ext4 in a file, and the means to freeze it.
    public static let isPossible: Bool = {
        let tools = ["/usr/sbin/mkfs.ext4", "/usr/sbin/fsfreeze", "/usr/sbin/losetup"]
        guard geteuid() == 0, tools.allSatisfy(FileManager.default.isExecutableFile) else { return false }
        return (try? Tool.attempt(["losetup", "--find"]))?.status == 0
    }()

    /// One that was made before.
    public init(madeAt path: String) { self.path = path }

    /// - Parameter megabytes: with room for what is there now.
    public init(at path: String, megabytes: Int) throws {
        self.path = path
        let owner = try Files.owner(of: path)
        let aside = path + ".aside"
        try Tool.run(["mv", path, aside])
        try Files.makeDirectory(path)
        try give(to: owner)
        try Tool.run(["truncate", "-s", "\(megabytes)M", image])
        try Tool.run(["mkfs.ext4", "-q", "-m", "0", image])
        try mount()
        try Tool.run(["rmdir", "\(path)/lost+found"])
        for name in try Files.list(aside) { try Tool.run(["cp", "-a", "\(aside)/\(name)", path]) }
        try FileManager.default.removeItem(atPath: aside)
        try give(to: owner)
    }

    /// The directory itself, and later what is mounted there.
    private func give(to owner: (uid: UInt32, gid: UInt32)) throws {
        if chown(path, owner.uid, owner.gid) != 0 { throw LabError("chown \(path): \(errorText())") }
        if chmod(path, 0o700) != 0 { throw LabError("chmod \(path): \(errorText())") }
    }

    public func hang() throws {
        // An interrupt lets all disks go on before it clears, and none may hang after that.
        try Registry.whileOpen { _ = try Tool.run(["fsfreeze", "--freeze", path]) }
    }

    /// A write waits for up to 0.4 s, until the routine is stopped.
    public func slowDown() throws -> Routine {
        try Routine("slow-disk", state: ()) { _ in
            do {
                try hang()
                pause(.milliseconds(400))
                try goOn()
            } catch { printLine("           the disk at \(path) keeps its speed: \(error)") }
            pause(.milliseconds(100))
        }
    }

    /// All that was done here so far outlasts a loss of power.
    public func flush() throws { try Tool.run(["sync", "--file-system", path]) }

    /// The power is gone: what was written and not synced is lost.
    public func losePower() throws {
        if clab_shut_down_filesystem(path) != 0 { throw LabError("shutting \(path) down: \(errorText())") }
    }

    /// Once nobody has a file open there. Some machines' namespaces may still hold what it was before, so a
    /// copy takes its place.
    public func returnPower() throws {
        let copy = image + ".copy"
        try Tool.run(["cp", "--sparse=always", image, copy])
        try Tool.run(["umount", "--lazy", path])
        try Tool.run(["mv", copy, image])
        try Registry.whileOpen { try mount() }
    }

    /// Without `discard` the image would grow to its full size in a long run.
    private func mount() throws { try Tool.run(["mount", "-o", "loop,discard", image, path]) }

    /// Returns once what hung goes on.
    public func goOn() throws { try Tool.run(["fsfreeze", "--unfreeze", path]) }

    /// Nobody who waits for a disk can be killed.
    static func letAllGoOn(below directory: String) {
        for path in SmallDisk.mounts(below: directory) {
            // Fails where nothing hangs, as nearly everywhere.
            _ = try? Tool.attempt(["fsfreeze", "--unfreeze", path])
        }
    }

    /// Leaves at most so much room and takes the rest; `makeRoom` gives it back.
    public func fill(leaving kilobytes: Int) throws {
        let free = try Files.freeBytes(at: path) >> 10
        let taken = max(1, Int(free) - kilobytes)
        let before = Files.exists(filler) ? try Tool.run(["stat", "--printf=%s", filler]) : "0"
        let outcome = try Tool.attempt(
            ["fallocate", "-o", before, "-l", "\(taken)K", filler], environment: ["LC_ALL": "C"])
        // The node's own writes may take room meanwhile; the filler then keeps all that it got.
        guard outcome.status == 0 || outcome.error.contains("No space left on device") else {
            throw LabError("\(path) can't be filled: \(outcome.error)")
        }
    }

    public func makeRoom() throws { try FileManager.default.removeItem(atPath: filler) }

    private var filler: String { path + "/filler" }

    /// Takes the file system away; the directory is empty then.
    public func remove() throws {
        try Tool.run(["umount", "--lazy", path])
        try FileManager.default.removeItem(atPath: image)
    }
}
