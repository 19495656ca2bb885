import Config
import Platform
import TestSupport
import Testing

@testable import Control

/// Completions and manual pages, as packages install them.
@Suite struct GeneratedTextTests {
    /// What bash offers behind these words.
    private func offers(_ words: [String]) throws -> [String] {
        let directory = try TemporaryDirectory("completion")
        let script = """
            \(GeneratedPackageFile.bash.text)
            _matriarch_members() { echo pg1 pg2; }
            COMP_WORDS=("$@")
            COMP_CWORD=$(($# - 1))
            _matriarch
            echo "${COMPREPLY[@]}"
            """
        let path = try directory.write(script, to: "script")
        let limit = BootClock.now() + .seconds(60)
        let (exit, output, error) = try ChildProcess.run("/bin/bash", [path] + words, until: limit)
        #expect(exit == .status(0), "\(error)")
        return output.split(whereSeparator: \.isWhitespace).map(String.init)
    }

    @Test func bashOffersCommandsFlagsAndMembers() throws {
        #expect(try offers(["matriarch", "swi"]) == ["switchover"])
        #expect(try offers(["matriarch", "--json", "stat"]) == ["status"])
        #expect(try offers(["matriarch", "member", "rem"]) == ["remove"])
        #expect(try offers(["matriarch", "member", "remove", "pg"]) == ["pg1", "pg2"])
        #expect(try offers(["matriarch", "failover", "--to", ""]) == ["pg1", "pg2"])
        #expect(try offers(["matriarch", "failover", "--to", "pg1", "--dry"]) == ["--dry-run"])
        #expect(try offers(["matriarch", "secret", "create", "--output", "/etc/hostn"]) == ["/etc/hostname"])
    }

    @Test(.requiresTools("fish"))
    func fishOffersCommandsAndMembers() throws {
        let directory = try TemporaryDirectory("completion")
        let script = """
            \(GeneratedPackageFile.fish.text)
            function matriarch; end
            function __matriarch_members; echo pg1; echo pg2; end
            complete -C "$argv"
            """
        let path = try directory.write(script, to: "script")
        func offers(_ typed: String) throws -> [String] {
            let words = ["--no-config", path, typed]
            let limit = BootClock.now() + .seconds(60)
            let (exit, output, error) = try ChildProcess.run("/usr/bin/fish", words, until: limit)
            #expect(exit == .status(0), "\(error)")
            // Each with its description behind a tab.
            return output.split(separator: "\n").map { String($0.prefix { $0 != "\t" }) }
        }
        #expect(try offers("matriarch swi") == ["switchover"])
        #expect(try offers("matriarch member rem") == ["remove"])
        #expect(try offers("matriarch member remove pg") == ["pg1", "pg2"])
        #expect(try offers("matriarch member remove --js") == ["--json"])
    }

    /// zsh completes only at a terminal, so it is given one of its own making.
    @Test(.requiresTools("zsh")) func zshCompletesACommand() throws {
        let directory = try TemporaryDirectory("completion")
        try directory.write(GeneratedPackageFile.zsh.text, to: "_matriarch")
        let script = #"""
            zmodload zsh/zpty
            zpty shell TERM=vt100 zsh -f
            zpty -w shell "fpath=($1 \$fpath); autoload compinit; compinit -u -D"
            zpty -w shell 'matriarch() { echo "<$*>" ${(U):-over} }; echo ${(U):-ready}'
            zpty -r shell said '*READY*'
            zpty -w shell $'matriarch mem\trem\t'
            zpty -r shell said '*OVER*'
            print -r -- $said
            """#
        let limit = BootClock.now() + .seconds(60)
        let told = try ChildProcess.run("/usr/bin/zsh", ["-fc", script, "-", directory.path], until: limit)
        #expect(told.1.contains("<member remove>"), "\(told)")
    }

    @Test func eachCommandAndFlagIsInEveryCompletionAndOnItsPage() {
        for entry in CommandTable.all {
            let lastWord = entry.name.split(separator: " ").last.map(String.init) ?? entry.name
            for kind in [GeneratedPackageFile.bash, .zsh, .fish, .matriarchPage] {
                let text = kind.text.replacing("\\-", with: "-")
                #expect(text.contains(lastWord), "\(kind): \(entry.name)")
                for flag in entry.flags {
                    #expect(text.contains(flag.name), "\(kind): \(entry.name) --\(flag.name)")
                }
            }
        }
        let settings = GeneratedPackageFile.settingsPage.text
        for setting in Setting.all { #expect(settings.contains("\\fB\(setting.key)\\fP"), "\(setting.key)") }
    }

    @Test func theCommandReferenceIsCurrent() throws {
        try expectSnapshot(HelpText.reference, at: "../../docs/operate/commands.md")
    }

    /// A line of text that begins with a dot would be taken for a request and vanish.
    @Test(arguments: [GeneratedPackageFile.matriarchPage, .matriarchdPage, .settingsPage])
    func nothingOnAPageIsTakenForARequest(_ page: GeneratedPackageFile) {
        let requests = [".TH", ".SH", ".SS", ".TP", ".PP", ".B", ".I", ".br"]
        for line in page.text.split(separator: "\n") where line.hasPrefix(".") || line.hasPrefix("'") {
            #expect(requests.contains(String(line.prefix { $0 != " " })), "\(line)")
        }
    }
}
