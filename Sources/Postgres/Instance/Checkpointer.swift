internal import Platform

/// Observes the progress of a checkpoint by reading the counters of Postgres's checkpointer process in /proc.
struct Checkpointer {
    let pid: Int32

    var writtenBytes: UInt64? { counter("wchar:", in: "io") }

    /// A snapshot of counters that change while the checkpointer writes or syncs files. The snapshot stays
    /// the same while the process is stuck waiting, so comparing two snapshots shows whether the checkpoint
    /// is making progress.
    var progress: [UInt64?] {
        [
            writtenBytes,
            ProcessTable.entry(pid)?.state == "D" ? counter("voluntary_ctxt_switches:", in: "status") : nil,
        ]
    }

    private func counter(_ name: Substring, in file: String) -> UInt64? {
        ProcessTable.counter(name, in: file, of: pid)
    }
}
