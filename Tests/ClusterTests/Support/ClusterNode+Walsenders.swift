import Glibc
import Lab
import Platform
import Testing

extension ClusterNode {
    /// Stops the walsenders of both standbys with SIGSTOP. A readiness check has one of its own for a moment,
    /// which does not stream.
    func stopWalsenders() throws -> [Processes.Entry] {
        let walsenders = try ProcessTable.children(of: try process(.postmaster).pid).filter {
            ProcessTable.title(of: $0.pid).contains(#/walsender .* streaming/#)
        }
        try #require(walsenders.count == 2)
        for process in walsenders { Processes.signal(SIGSTOP, process) }
        return walsenders
    }
}
