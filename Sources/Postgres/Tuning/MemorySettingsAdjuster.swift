internal import Config
internal import Platform

/// Adjusts the memory settings in a data directory that was copied from another machine, so that they fit
/// this machine.
package struct MemorySettingsAdjuster {
    let instance: PostgresInstance

    package init(_ instance: PostgresInstance) { self.instance = instance }

    /// The settings that are all dropped if `shared_buffers` is too large for this machine. If
    /// `shared_buffers` was chosen for a larger machine, the other settings were probably chosen for that
    /// machine too.
    private static let sized = ["shared_buffers", "effective_cache_size", "work_mem", "maintenance_work_mem"]

    /// Changes the configuration files where `shared_buffers` or `huge_pages` asks for more than this machine
    /// has.
    ///
    /// - Returns: Messages that tell the operator what was changed.
    package func run() throws -> [String] {
        let machine = try MachineSize(of: instance)
        try TuningFile(instance: instance).refit(to: machine)
        var notes: [String] = []
        let (asked, most) = (try bufferMegabytes(), machine.memoryMegabytes / 4 * 3)
        if asked > most {
            try commentOut(Self.sized)
            // The value may still be too large, because an included file may set `shared_buffers` too.
            if try bufferMegabytes() > most {
                try override("shared_buffers", "\(machine.memoryMegabytes / 4)MB")
            }
            notes.append(
                "the values of \(Self.sized.joined(separator: ", ")) that came with the copied "
                    + "data are replaced by values for this machine. The copied shared_buffers = "
                    + "\(asked)MB does not fit into its \(machine.memoryMegabytes) MB of memory")
        }
        if try value(of: "huge_pages") == "on", let pages = StartupDryRun.hugeMegabytes,
            try pages <= bufferMegabytes()
        {
            try commentOut(["huge_pages"])
            try override("huge_pages", "try")
            notes.append("huge_pages was set to 'try', because this machine has too few huge pages")
        }
        return notes
    }

    /// Returns the configured `shared_buffers` in megabytes. `postgres -C` prints the value in blocks of 8
    /// kB.
    private func bufferMegabytes() throws -> Int { (Int(try value(of: "shared_buffers")) ?? 0) / 128 }

    private func value(of name: String) throws -> String {
        let place = ["-D", instance.dataDirectory, "-c", "data_directory=\(instance.dataDirectory)"]
        return try instance.run("postgres", place + ["-C", name], timeout: .seconds(30)).filter {
            !$0.isWhitespace
        }
    }

    private func commentOut(_ names: [String]) throws {
        for path in ["postgresql.conf", "postgresql.auto.conf"].map(instance.data).filter(Files.exists) {
            try Files.replaceDurably(
                path, SettingLine.text(of: try SettingLine.all(in: path).commentingOut(Set(names))))
        }
    }

    private func override(_ name: String, _ value: String) throws {
        let path = instance.data("postgresql.conf")
        try Files.replaceDurably(
            path, SettingLine.text(of: try SettingLine.all(in: path) + [SettingLine(name, value)]))
    }
}
