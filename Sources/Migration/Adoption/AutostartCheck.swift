internal import Config
internal import Platform
internal import Postgres

/// Detects whether a systemd unit or Debian's start.conf would start the old Postgres again after `matriarch
/// adopt` has stopped it.
struct AutostartCheck {
    let server: PreAdoptionServer
    /// The directory that contains the old server's postgresql.conf.
    let settingsDirectory: String

    func examine(into report: inout AdoptionReport) {
        let start = settingsDirectory + "/start.conf"
        let mode = (try? SettingLine.all(in: start))?.compactMap(\.name).first
        if mode == "auto" {
            let name = settingsDirectory.split(separator: "/").suffix(2).joined(separator: "-")
            report.lines.append(
                "postgresql@\(name).service would start the old Postgres at the next boot. To "
                    + "prevent that, run: echo manual > \(start)")
        }
        guard let pid = server.postmaster?.entry.pid, let unit = Self.unit(of: pid) else { return }
        let properties = Self.properties(of: unit)
        guard properties["MainPID"] == String(pid) else { return }
        if let restart = properties["Restart"], ["always", "on-success"].contains(restart) {
            report.obstacles.append(
                "\(unit) has Restart=\(restart), and would start Postgres again at once. First run: "
                    + "systemctl disable --now \(unit)")
        } else if mode == nil, properties["UnitFileState"] == "enabled" {
            report.lines.append(
                "\(unit) would start the old Postgres at the next boot. To prevent that, run: "
                    + "systemctl disable \(unit)")
        }
    }

    private static func unit(of pid: Int32) -> String? {
        guard Files.isDirectory("/run/systemd/system") else { return nil }
        return (try? Files.readText("/proc/\(pid)/cgroup"))?.split { $0 == "/" || $0 == "\n" }
            .last { $0.hasSuffix(".service") }.map(String.init)
    }

    /// Returns the properties `MainPID`, `RestartRequest` and `UnitFileState` of a systemd unit. The result
    /// is empty if systemd does not answer.
    private static func properties(of unit: String) -> [String: String] {
        let answer = try? ChildProcess.run(
            "/bin/systemctl", ["show", "--property=MainPID,Restart,UnitFileState", "--", unit],
            until: .after(.seconds(10)))
        let pairs = (answer?.output ?? "").split(separator: "\n").map { $0.split(separator: "=") }
        return Dictionary(pairs.filter { $0.count == 2 }.map { (String($0[0]), String($0[1])) }) { $1 }
    }
}
