internal import Platform

/// Shows from outside how a checkpoint gets on.
struct Checkpointer {
    let pid: Int32

    var writtenBytes: UInt64? { counter("wchar:", in: "io") }

    /// Changes while the process writes or syncs files, and stays while it waits for anything for good.
    var progress: [UInt64?] {
        [
            writtenBytes,
            ProcessTable.entry(pid)?.state == "D" ? counter("voluntary_ctxt_switches:", in: "status") : nil,
        ]
    }

    private func counter(_ name: Substring, in file: String) -> UInt64? {
        let words = (try? Files.readText("/proc/\(pid)/\(file)"))?.split(whereSeparator: \.isWhitespace)
        return words?.drop { $0 != name }.dropFirst().first.flatMap { UInt64($0) }
    }
}
