package import Config
internal import Platform
internal import Supervision

/// The file with the values of `Tuning`. postgresql.conf includes it first, so that every other value wins.
package struct TuningFile {
    package static let name = "matriarch_tuning.conf"

    let instance: PostgresInstance

    private static let includeLine =
        "include_if_exists '\(name)'  # matriarchd's tuning; keep this line first"
    /// What initdb writes on every machine, and what the file holds instead while tuning is off.
    private static let initial = ["shared_buffers": "128MB", "max_wal_size": "1GB", "min_wal_size": "80MB"]
    private static let heading = "# Written by matriarchd for "

    private var path: String { instance.data(Self.name) }
    private var main: String { instance.data("postgresql.conf") }

    package static func isIncluded(by line: SettingLine) -> Bool {
        line.name == "include_if_exists" && line.value == name
    }

    /// Nil while tuning is off.
    func tuning(for configuration: ManagedConfiguration) throws -> Tuning? {
        guard configuration.isTuned else { return nil }
        func filed(_ path: String) throws -> String? {
            try Files.exists(path) ? SettingLine.all(in: path).values["max_connections"] : nil
        }
        let shared = configuration.settings.first { $0.name == "max_connections" }?.value
        let connections = try filed(instance.data("postgresql.auto.conf")) ?? shared ?? filed(main)
        return Tuning(
            machine: try MachineSize(of: instance), connections: connections.flatMap { Int($0) } ?? 100,
            savesSpace: configuration.savesSpace)
    }

    /// Data that was never tuned gets no file.
    ///
    /// - Returns: whether anything changed.
    func write(_ tuning: Tuning?) throws -> Bool {
        let lines = try SettingLine.all(in: main)
        let isIncluded = lines.contains(where: Self.isIncluded)
        guard isIncluded || tuning != nil else { return false }
        let values = tuning?.values ?? Self.initial.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
        let head = tuning.map { "\(Self.heading)\($0.machine)." } ?? "# Written by matriarchd; tuning is off."
        let text = head + "\n" + values.map { "\($0.name) = \($0.value)\n" }.joined()
        let isChanged = try Files.replaceIfDifferent(path, text)
        if isIncluded { return isChanged }
        let own = lines.map { line in
            line.name.flatMap { Self.initial[$0] } == line.value ? line.commentedOut : line
        }
        try Files.rewrite(main, SettingLine.text(of: [SettingLine(Array(Self.includeLine.utf8)[...])] + own))
        return true
    }

    /// For data that no agent runs yet.
    func refit(to machine: MachineSize) throws {
        if try isOutdated() { _ = try write(Tuning(machine: machine, connections: 100)) }
    }

    /// Whether the file was written for a machine of another size.
    func isOutdated() throws -> Bool {
        guard Files.exists(path), case let text = try Files.readText(path), text.hasPrefix(Self.heading)
        else { return false }
        return !text.hasPrefix("\(Self.heading)\(try MachineSize(of: instance)).")
    }
}

/// Notices that the machine was resized while Postgres runs.
struct TuningWatch {
    private static let interval = Duration.seconds(10)

    private var nextLook = Instant.zero
    private var warning = ThrottledWarning()

    mutating func hasDrifted(_ instance: PostgresInstance) -> Bool {
        guard nextLook.isPast else { return false }
        do { if try TuningFile(instance: instance).isOutdated() { return true } } catch {
            warning.log(
                "this machine's memory size, core count or disk size can't be read", [("error", "\(error)")])
        }
        nextLook = Deadline.after(Self.interval)
        return false
    }
}

extension PostgresInstance {
    /// Whether adopted data waits for a bootstrap, and no cluster has ever tuned it.
    public var hasAdoptedUntunedData: Bool {
        let directory = Files.isDirectory(adoptedDirectory) ? adoptedDirectory : dataDirectory
        guard directory == adoptedDirectory || Files.exists(adoptedMarker) else { return false }
        let lines = try? SettingLine.all(in: directory + "/postgresql.conf")
        return lines?.contains(where: TuningFile.isIncluded) != true
    }
}
