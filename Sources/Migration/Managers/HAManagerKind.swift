internal import Platform

/// Another high-availability manager for Postgres, from which `matriarch adopt` can take over.
enum HAManagerKind: CaseIterable {
    case patroni, repmgr

    /// The name of the manager's daemon executable.
    var program: String { self == .patroni ? "patroni" : "repmgrd" }
    /// The name of the manager's daemon as it is written in messages.
    var daemon: String { self == .patroni ? "Patroni" : program }

    /// The instructions for stopping the manager while leaving Postgres running. The manager must be paused
    /// first, because a Patroni that is not paused stops Postgres when it exits.
    var remedy: String {
        let pause = self == .patroni ? "patronictl pause --wait" : "repmgr service pause"
        return "run `\(pause)`, and stop \(daemon) on all machines"
    }

    /// Returns the names of this manager's systemd services that are enabled to start at boot.
    func enabledUnits(in etc: String = "/etc") throws -> [String] {
        let system = etc + "/systemd/system"
        var units: Set<String> = []
        for name in Files.isDirectory(system) ? try Files.list(system) : [] where name.hasSuffix(".wants") {
            let wanted = (try? Files.list("\(system)/\(name)")) ?? []
            units.formUnion(wanted.filter { $0.hasPrefix("\(self)") && $0.hasSuffix(".service") })
        }
        // Debian starts repmgrd from an init script, which is enabled by `REPMGRD_ENABLED` in
        // /etc/default/repmgrd.
        if self == .repmgr, let text = try? Files.readText(etc + "/default/repmgrd"),
            text.contains(#/(?m)^\s*REPMGRD_ENABLED=["']?[Yy]/#),
            ((try? Files.list(etc + "/rc3.d")) ?? []).contains(where: {
                $0.wholeMatch(of: /S\d+repmgrd/) != nil
            })
        {
            units.insert("repmgrd.service")
        }
        return units.sorted()
    }
}
