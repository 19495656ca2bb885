import Control
import Glibc
import Platform
import Postgres
import Supervision

/// Counts the crashes of the agent in `runs.json`. An agent marks the file when it starts, and removes the
/// mark when it exits on purpose. So the next agent knows that a predecessor that left its mark has crashed.
struct AgentRunFile {
    struct Content: Codable {
        struct Entry: Codable {
            /// When the next agent noticed the crash, in seconds since 1970.
            var time: Int64
            var cause: String?
        }

        /// The agent that is running, as its PID and start time. Both stay the same when an agent replaces
        /// itself by an exec.
        var running: String?
        /// The kernel's count of OOM kills when that agent started.
        var kills: UInt64?
        var crashes: [Entry] = []
    }

    private let path: String
    private var content: Content

    /// Records the start of this agent. The caller must hold the lock on the state directory.
    init(directory: String) {
        path = directory + "/runs.json"
        // The file is not flushed, so it may be missing or empty after a power loss. Counting then starts
        // from zero.
        let saved = (try? Files.readAll(path, limit: 1 << 20)).flatMap { JSON.read(Content.self, from: $0) }
        content = saved ?? Content()
        let (now, own) = (
            WallClock.now().seconds, ProcessTable.entry(getpid()).map { "\($0.pid) \($0.startTime)" }
        )
        if let former = content.running, former != own {
            let cause = OOMKillCounter.describeKills(since: content.kills)
            let limits = ResourceLimits(of: nil)
            content.crashes.append(.init(time: now, cause: cause.map { $0 + limits.describe(.memory) }))
        }
        let recent = now - Crash.window.wholeSeconds...now
        content.crashes = content.crashes.filter { recent.contains($0.time) }.suffix(Crash.limit)
        (content.running, content.kills) = (own, OOMKillCounter.kills)
        write()
    }

    /// The recent crashes of earlier agents, oldest first.
    var crashes: [Crash] {
        let (wall, now) = (WallClock.now().seconds, BootClock.now())
        return content.crashes.map {
            Crash(of: .agent, at: now - .seconds(max(0, wall - $0.time)), cause: $0.cause)
        }
    }

    /// Records that this agent exits on purpose.
    mutating func recordExit() {
        content.running = nil
        write()
    }

    private func write() {
        do { try Files.replace(path, JSON.text(of: content)) } catch {
            Log.warning("crashes of the agent can't be counted", [("error", "\(error)")])
        }
    }
}
