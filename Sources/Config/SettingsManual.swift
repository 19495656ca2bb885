import Consensus

/// Generates the texts that document the agent's settings: the sample configuration file, the page in the
/// manual, the `--help` text and the report of `--check-config`.
public enum SettingsManual {
    /// The commented sample configuration file, `etc/matriarch.conf`. `matriarchd --describe-config` prints
    /// it.
    public static var sampleFile: String {
        let head = """
            # Settings of matriarchd, as matriarchd --describe-config prints them.
            #
            # Syntax as in postgresql.conf: key = 'value', # begins a comment.
            # Units: ms s min h d, kB MB GB TB.
            # Each commented-out setting shows its default, or an example if it has no fixed default.
            # Each key is also an environment variable MATRIARCH_<KEY> and a flag --key;
            # a flag overrides the environment, and the environment overrides the file.
            # More files:  include_dir = 'conf.d'   (all *.conf in it, in the order of their names)
            # Check with:  matriarchd --check-config
            """
        let sections = Setting.Section.allCases.map { section in
            "\n# ── \(section.rawValue) ──\n" + settings(in: section).map(sampleEntry).joined()
        }
        return head + "\n" + sections.joined()
    }

    /// The Markdown text of the manual's page on settings, `docs/operate/configuration.md`.
    public static var page: String {
        let head = """
            # Settings

            <!-- Generated from the table of settings by `make docs`. Do not edit. -->

            The agent reads its settings from `\(ConfigurationSources.standardPath)`, or from the file given
            with `--config FILE`. The syntax is the same as in postgresql.conf: write `key = 'value'`, and
            begin a comment with `#`. The units are `ms s min h d` for times and `kB MB GB TB` for sizes.
            A boolean is `on`, `off`, `true`, `false`, `yes`, `no`, `1` or `0`, in upper or lower case.
            The line `include_dir = 'conf.d'` reads all `*.conf` files in that directory.

            You can also give each setting as an environment variable `MATRIARCH_<KEY>` or as a flag
            `--key value`. A flag overrides the environment, and the environment overrides the file.

            `matriarchd --check-config` validates all settings and prints the timeouts that result from them.
            If a setting is unknown, is out of range or contradicts another setting, the agent does not
            start and exits with code 78. The error message shows the file, line, key and value, and how to
            correct the setting.
            """
        let sections = Setting.Section.allCases.map { section in
            "\n## \(section.rawValue)\n" + settings(in: section).map(pageEntry).joined()
        }
        return head + "\n" + sections.joined()
    }

    /// The part of `matriarchd --help` that lists the settings and their defaults.
    public static var flags: String {
        let width = Setting.all.map(\.key.count).max() ?? 0
        return Setting.Section.allCases.map { section in
            let lines = settings(in: section).map { setting in
                let padding = String(repeating: " ", count: width - setting.key.count)
                return "  --\(setting.key)\(padding)  \(setting.defaultText)"
            }
            return section.rawValue + " (setting, default)\n" + lines.joined(separator: "\n")
        }.joined(separator: "\n\n")
    }

    /// Returns the text that `matriarchd --check-config` prints when all settings are valid.
    public static func report(on configuration: Configuration, notices: [ConfigurationNotice]) -> String {
        let timings = configuration.timings
        let times = [
            ("lease", timings.lease, "how long a primary may accept writes without a majority of the voters"),
            ("heartbeat", timings.heartbeat, "how often the leader (normally the primary) renews the lease"),
            (
                "demotion", timings.shutdownMargin,
                "if the lease is not renewed, the primary stops this long before the lease expires"
            ),
            ("kill", timings.killMargin, "matriarch-guard kills Postgres this long before the lease expires"),
            (
                "promise", timings.promise,
                "after each heartbeat, a voter refuses to elect another leader for this long"
            ),
            (
                "round trip budget", timings.roundTripBudget,
                "the longest network round trip to a voter that the lease tolerates"
            ),
            (
                "agent restart budget", timings.agentRestartBudget,
                "the primary keeps running if its agent restarts within this time"
            ),
        ]
        var lines = [
            "the settings are valid: node \(configuration.nodeName) of cluster \(configuration.clusterName)"
        ]
        for (name, time, meaning) in times {
            let label = name + String(repeating: " ", count: 22 - name.count)
            let value = UnitValueFormat.text(time)
            lines.append(
                "  \(label)\(value)\(String(repeating: " ", count: max(1, 9 - value.count)))\(meaning)")
        }
        lines.append(contentsOf: notices.map { "note: \($0)" })
        return lines.map { $0 + "\n" }.joined()
    }

    private static func settings(in section: Setting.Section) -> [Setting] {
        Setting.all.filter { $0.section == section }
    }

    private static func sampleEntry(_ setting: Setting) -> String {
        let facts = "Default: \(setting.defaultText). Allowed: \(setting.allowed). \(setting.changeText)"
        let comments = setting.help.wrapped(at: 98) + facts.wrapped(at: 98)
        let lines = comments.map { "# " + $0 } + ["#" + setting.sampleLine]
        return "\n" + lines.map { $0 + "\n" }.joined()
    }

    private static func pageEntry(_ setting: Setting) -> String {
        var facts = ["Default: \(setting.defaultText)"]
        facts.append("Allowed: \(setting.allowed)")
        facts.append(setting.changeText)
        if let example = setting.example { facts.append("Example: `\(setting.key) = '\(example)'`") }
        let list = facts.map { "- " + $0 }.joined(separator: "\n")
        return "\n### `\(setting.key)`\n\n" + setting.help.wrapped(at: 100).joined(separator: "\n")
            + "\n\n\(list)\n"
    }
}
