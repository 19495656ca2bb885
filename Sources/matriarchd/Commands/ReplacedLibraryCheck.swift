import Config
import Glibc
import Platform
import Postgres
import Supervision

/// Finds this node's processes that still use shared libraries which an update has replaced on disk, for
/// `matriarch doctor`.
struct ReplacedLibraryCheck {
    let configuration: Configuration

    /// The time allowed for checking the processes of one program. The limit is needed because Postgres may
    /// have thousands of processes. The oldest are checked first.
    private static let budget = Duration.milliseconds(500)

    var findings: [DiagnosticFinding] {
        do { return try ofOurs() + ofPostgres() } catch {
            return [
                DiagnosticFinding(
                    .note, "libraries", "the check for processes that use replaced libraries failed: \(error)"
                )
            ]
        }
    }

    /// Checks Matriarch's own processes. The guard is left out, because it is linked statically.
    private func ofOurs() throws -> [DiagnosticFinding] {
        let replace =
            "restart only the agent; Postgres keeps running. On that node, run: systemctl kill "
            + "--kill-whom=main -s SIGUSR2 matriarchd"
        let remedies = [
            "matriarch-proxy": replace,
            "matriarch-tls":
                "this process still serves TLS sessions that were opened before the proxy was replaced: "
                + "make those clients reconnect",
        ]
        let all = try Files.list("/proc").compactMap { Int32($0).flatMap(ProcessTable.entry) }
        return finding(of: "matriarchd", [getpid()], remedy: replace)
            + remedies.sorted { $0.key < $1.key }.flatMap { name, remedy in
                let own = all.filter { $0.command == name }.map(\.pid).filter {
                    ProcessTable.arguments($0)?.contains(configuration.runtimeDirectory) == true
                }
                return finding(of: name, own, remedy: remedy)
            }
    }

    private func ofPostgres() throws -> [DiagnosticFinding] {
        guard let postmaster = Postmaster.find(configuration.postgresInstance)?.entry.pid else { return [] }
        let children = try ProcessTable.children(of: postmaster).sorted { $0.startTime < $1.startTime }
        return finding(
            of: "Postgres", [postmaster] + children.map(\.pid), remedy: "matriarch restart --rolling")
    }

    private func finding(of name: String, _ processes: [Int32], remedy: String) -> [DiagnosticFinding] {
        let deadline = Deadline.after(Self.budget)
        for (index, process) in processes.enumerated() {
            if deadline.isPast {
                let text =
                    "the check for replaced libraries timed out after \(index) of \(processes.count) "
                    + "processes of \(name)"
                return [DiagnosticFinding(.note, "libraries", text)]
            }
            let old = ProcessTable.replacedLibraries(process).joined(separator: ", ")
            if old.isEmpty { continue }
            let text =
                "\(name) (process \(process)) still uses old versions of libraries that were replaced on "
                + "disk: \(old)"
            return [DiagnosticFinding(.warning, "libraries", text, remedy: remedy)]
        }
        return []
    }
}
