internal import Platform

/// Other software that starts and promotes Postgres.
enum Manager: CaseIterable {
    case patroni, repmgr

    /// The name of its program that keeps running.
    var program: String { self == .patroni ? "patroni" : "repmgrd" }
    /// That program in a sentence.
    var daemon: String { self == .patroni ? "Patroni" : program }

    /// How to end it and leave Postgres running. A Patroni that is not paused stops Postgres when it ends.
    var remedy: String {
        let pause = self == .patroni ? "patronictl pause --wait" : "repmgr service pause"
        return "run `\(pause)`, and stop \(daemon) on all machines"
    }

    /// Its services that start at boot.
    func enabledUnits(in etc: String = "/etc") throws -> [String] {
        let system = etc + "/systemd/system"
        var units: Set<String> = []
        for name in Files.isDirectory(system) ? try Files.list(system) : [] where name.hasSuffix(".wants") {
            let wanted = (try? Files.list("\(system)/\(name)")) ?? []
            units.formUnion(wanted.filter { $0.hasPrefix("\(self)") && $0.hasSuffix(".service") })
        }
        // Debian starts repmgrd by an init script, which has a switch of its own.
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
