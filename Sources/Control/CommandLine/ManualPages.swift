import Config

/// Generates the manual pages matriarch(1), matriarchd(8) and matriarch.conf(5), in the roff markup of
/// man(7).
enum ManualPages {
    // MARK: matriarch(1)

    static var matriarch: String {
        let head = """
            .TH MATRIARCH 1 "" Matriarch
            .SH NAME
            matriarch \\- manage a highly available PostgreSQL cluster
            .SH SYNOPSIS
            .B matriarch
            .I COMMAND
            [\\fIFLAG\\fP...]
            .SH DESCRIPTION
            Run matriarch on any member. The local agent, \\fBmatriarchd\\fP(8), handles the command or
            forwards it to the leader.
            .SH COMMANDS

            """
        let common = CommandTable.commonFlags.map { item($0.usage, $0.help) }.joined()
        let exits = ExitCode.allCases.map { item("\($0.rawValue)", $0.meaning) }.joined()
        let tail = files([
            (ConfigurationSources.standardPath, "the configuration file, used to find the agent's socket")
        ])
        return head + CommandTable.all.map(section).joined() + ".SH COMMON FLAGS\n" + common
            + ".SH EXIT STATUS\n" + exits + tail + seeAlso("matriarchd(8)", "matriarch.conf(5)")
    }

    private static func section(_ entry: CommandDefinition) -> String {
        let words = (entry.operand.map { [$0.usage] } ?? []) + entry.flags.map { "[\($0.usage)]" }
        let usages = ([entry.name] + entry.aliases).map { ([$0] + words).joined(separator: " ") }
        return ".SS \(escaped(entry.name))\n" + usages.map { "\\fB\(escaped($0))\\fP\n.br\n" }.joined()
            + paragraph(entry.summary + " " + entry.details)
            + entry.flags.map { item($0.usage, $0.help) }.joined()
    }

    // MARK: matriarchd(8)

    private static let signals = [
        (
            "SIGTERM, SIGINT",
            """
            Stop this node. If it is the primary, it first switches over to the best standby. Then \
            Postgres stops, and finally the agent exits.
            """
        ),
        ("SIGHUP", "Reload the settings. Changes that need a restart are reported as pending."),
        (
            "SIGUSR1",
            """
            Start a switchover. On the primary, switch over to the best candidate. On a standby of the \
            primary region, switch over to that standby. An unsafe switchover is refused, and the agent \
            logs the reason.
            """
        ),
        (
            "SIGUSR2",
            """
            Restart only the agent, using the matriarchd program that is now installed. Postgres and its \
            connections are not affected. Package upgrades use this signal.
            """
        ),
    ]

    static var matriarchd: String {
        let head = """
            .TH MATRIARCHD 8 "" Matriarch
            .SH NAME
            matriarchd \\- high-availability agent for one node of a PostgreSQL cluster
            .SH SYNOPSIS
            .B matriarchd
            [\\fB\\-\\-config\\fP \\fIFILE\\fP] [\\fB\\-\\-KEY\\fP \\fIVALUE\\fP...]
            .br
            .B matriarchd
            \\fB\\-\\-check\\-config\\fP | \\fB\\-\\-describe\\-config\\fP
            .SH DESCRIPTION
            matriarchd is the agent that runs on each member of the cluster. systemd runs it as the user
            postgres (\\fBsystemctl enable \\-\\-now matriarchd\\fP). It stays in the foreground and logs to
            standard error. Two other programs run in their own systemd units, and keep running if the
            agent exits. matriarch\\-guard is the parent process of Postgres, and fences a primary whose
            lease has expired. matriarch\\-proxy routes clients to the primary.
            .SH OPTIONS

            """
        let options = AgentArguments.options.map { item($0.usage, $0.help) }.joined()
        let exits = [
            ("0", "a normal stop after SIGTERM"),
            ("78", "invalid settings, wrong file ownership, or a port that is in use"),
            ("1", "any other failure"),
        ]
        return head + options + ".SH SIGNALS\n" + signals.map { item($0.0, $0.1) }.joined()
            + paragraph(
                "To signal only the agent, run for example "
                    + "`systemctl kill --kill-whom=main -s SIGUSR1 matriarchd`.")
            + ".SH EXIT STATUS\n" + exits.map { item($0.0, $0.1) }.joined()
            + files([
                (ConfigurationSources.standardPath, "the configuration file"),
                ("/var/lib/matriarch", "data directory of Postgres, and the agent's state"),
                (
                    "/run/matriarch",
                    "sockets, and the state of the primary's lease; valid only until the next boot"
                ),
            ]) + seeAlso("matriarch(1)", "matriarch.conf(5)")
    }

    // MARK: matriarch.conf(5)

    static var settings: String {
        let head = """
            .TH MATRIARCH.CONF 5 "" Matriarch
            .SH NAME
            matriarch.conf \\- settings of matriarchd
            .SH DESCRIPTION
            The syntax is that of postgresql.conf: \\fBkey = 'value'\\fP; # begins a comment; units are
            ms s min h d and kB MB GB TB; \\fBinclude_dir = 'conf.d'\\fP reads all *.conf of a directory.
            Each key is also an environment variable MATRIARCH_\\fIKEY\\fP and a flag \\fB\\-\\-key\\fP.
            A flag overrides the environment, and the environment overrides the file.
            \\fBmatriarchd \\-\\-check\\-config\\fP checks everything.

            """
        let sections = Setting.Section.allCases.map { section in
            ".SH \(escaped(section.rawValue.uppercased()))\n"
                + Setting.all.filter { $0.section == section }.map { setting in
                    let facts = "Default: \(setting.defaultText). Allowed: \(setting.allowed)."
                    return item(setting.key, setting.help + " " + facts + " " + setting.changeText)
                }.joined()
        }
        return head + sections.joined() + seeAlso("matriarchd(8)", "matriarch(1)")
    }

    // MARK: roff markup

    private static func item(_ tag: String, _ text: String) -> String {
        ".TP\n\\fB\(escaped(tag))\\fP\n\(escaped(text))\n"
    }

    private static func paragraph(_ text: String) -> String { ".PP\n\(escaped(text))\n" }

    private static func files(_ files: [(String, String)]) -> String {
        ".SH FILES\n" + files.map { item($0.0, $0.1) }.joined()
    }

    private static func seeAlso(_ pages: String...) -> String {
        let names = pages.map { page in
            let parts = page.split(separator: "(")
            return "\\fB\(parts[0])\\fP(\(parts[1])"
        }
        return ".SH SEE ALSO\n" + names.joined(separator: ", ") + "\n"
    }

    /// Escapes `text`, so that roff interprets no part of it as a request or an escape sequence. Text between
    /// backquotes is set in bold.
    private static func escaped(_ text: String) -> String {
        let plain = text.replacing("\\", with: "\\e").replacing("-", with: "\\-")
        let pieces = plain.split(separator: "`", omittingEmptySubsequences: false)
        let marked = pieces.enumerated().map {
            $0.offset % 2 == 1 ? "\\fB\($0.element)\\fP" : String($0.element)
        }
        return marked.joined().split(separator: "\n").map { line in
            line.hasPrefix(".") || line.hasPrefix("'") ? "\\&" + line : String(line)
        }.joined(separator: "\n")
    }
}
