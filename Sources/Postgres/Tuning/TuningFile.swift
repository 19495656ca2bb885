package import Config
internal import Platform
internal import Supervision

/// The configuration file that holds the automatically tuned settings (see `TunedValues`). `postgresql.conf`
/// includes this file in its first line, so that a value from any other source overrides the tuned value.
package struct TuningFile {
    package static let name = "matriarch_tuning.conf"

    let instance: PostgresInstance

    private static let includeLine =
        "include_if_exists '\(name)'  # matriarchd's tuning; keep this line first"
    /// The values that `initdb` writes to `postgresql.conf` on every machine. They are commented out there
    /// when tuning is first turned on, because they would override the tuned values. While tuning is off, the
    /// tuning file holds these values.
    private static let initial = ["shared_buffers": "128MB", "max_wal_size": "1GB", "min_wal_size": "80MB"]
    private static let heading = "# Written by matriarchd for "

    private var path: String { instance.data(Self.name) }
    private var main: String { instance.data("postgresql.conf") }

    package static func isIncluded(by line: SettingLine) -> Bool {
        line.name == "include_if_exists" && line.value == name
    }

    /// Returns the tuned settings for this machine and `configuration`, or nil if tuning is turned off.
    func tuning(for configuration: ManagedConfiguration) throws -> TunedValues? {
        guard configuration.isTuned else { return nil }
        func filed(_ path: String) throws -> String? {
            try Files.exists(path) ? SettingLine.all(in: path).values["max_connections"] : nil
        }
        let shared = configuration.settings.first { $0.name == "max_connections" }?.value
        let connections = try filed(instance.data("postgresql.auto.conf")) ?? shared ?? filed(main)
        return TunedValues(
            machine: try MachineSize(of: instance), connections: connections.flatMap { Int($0) } ?? 100,
            savesSpace: configuration.savesSpace)
    }

    /// Writes the tuning file, and includes it in `postgresql.conf` if necessary. If `tuning` is nil and the
    /// data directory was never tuned, nothing is written.
    ///
    /// - Returns: Whether any file changed.
    func write(_ tuning: TunedValues?) throws -> Bool {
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

    /// Rewrites the tuning file if it was written for a machine of another size. This method is for a data
    /// directory that no agent manages yet, so it assumes the default of 100 connections.
    func refit(to machine: MachineSize) throws {
        if try isOutdated() { _ = try write(TunedValues(machine: machine, connections: 100)) }
    }

    /// Whether the file was written for a machine of another size.
    func isOutdated() throws -> Bool {
        guard Files.exists(path), case let text = try Files.readText(path), text.hasPrefix(Self.heading)
        else { return false }
        return !text.hasPrefix("\(Self.heading)\(try MachineSize(of: instance)).")
    }
}

/// Detects that the machine's memory, cores or disk have been resized while Postgres is running, so that the
/// tuned settings are out of date.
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
    /// Whether an existing data directory is waiting to be adopted as the data of a new cluster, and has
    /// never been tuned by Matriarch.
    public var hasAdoptedUntunedData: Bool {
        let directory = Files.isDirectory(adoptedDirectory) ? adoptedDirectory : dataDirectory
        guard directory == adoptedDirectory || Files.exists(adoptedMarker) else { return false }
        let lines = try? SettingLine.all(in: directory + "/postgresql.conf")
        return lines?.contains(where: TuningFile.isIncluded) != true
    }
}
