internal import Platform

/// Generates the tab-completion scripts of `matriarch` for bash, zsh and fish.
enum ShellCompletionScripts {
    /// A shell pipeline that prints the names of all members. The scripts use it to complete a NODE argument.
    private static let members = "matriarch member list 2>/dev/null | sed '1d;s/ .*//'"

    /// Every command name and alias that a user can type, each with the command's declaration.
    private static let names = CommandTable.all.flatMap { entry in
        ([entry.name] + entry.aliases).map { (name: $0, entry: entry) }
    }

    /// The first words of all command names, without duplicates, in the order of `CommandTable`.
    private static let firstWords = names.reduce(into: [String]()) { words, pair in
        let word = String(pair.name.split(separator: " ")[0])
        if !words.contains(word) { words.append(word) }
    }

    /// Returns the second words of the two-word commands that begin with `word`. For example, `member` can be
    /// followed by `list` or `remove`.
    private static func followers(of word: String) -> [(name: String, entry: CommandDefinition)] {
        names.compactMap { pair in
            let words = pair.name.split(separator: " ")
            return words.count == 2 && words[0] == word ? (String(words[1]), pair.entry) : nil
        }
    }

    private static let groupNames = firstWords.filter { !followers(of: $0).isEmpty }

    private static func summary(of word: String) -> String {
        CommandTable.entry(word)?.summary
            ?? "One of: " + followers(of: word).map(\.name).joined(separator: ", ") + "."
    }

    /// Returns a pattern for a shell `case` statement, such as `--from | --to`. The pattern matches the flags
    /// that take a value and for which `include` returns true.
    private static func pattern(_ include: (CommandFlag) -> Bool) -> String {
        Set(CommandTable.valueFlags.filter(include).map { "--" + $0.name }).sorted().joined(separator: " | ")
    }

    // MARK: bash

    static var bash: String {
        let groups = groupNames.map { word in
            "        '\(word)') next='\(followers(of: word).map(\.name).joined(separator: " "))' ;;\n"
        }
        let commands = names.map { name, entry in
            let words = entry.allFlags.map { "--" + $0.name }.joined(separator: " ")
            let operand = entry.operand?.value == "NODE" ? " $(_matriarch_members)" : ""
            return "        '\(name)' | '\(name) '*) next=\"\(words)\(operand)\" ;;\n"
        }
        return """
            # Tab completion for the matriarch command in bash. This script is generated.
            _matriarch_members() { \(members); }

            _matriarch() {
                local word=${COMP_WORDS[COMP_CWORD]} typed='' next='' i
                for ((i = 1; i < COMP_CWORD; i++)); do
                    case ${COMP_WORDS[i]} in
                        \(pattern { _ in true })) ((i++)) ;;
                        -*) ;;
                        *) typed+="${typed:+ }${COMP_WORDS[i]}" ;;
                    esac
                done
                case ${COMP_WORDS[COMP_CWORD - 1]} in
                    \(pattern { $0.value == "FILE" }))
                        mapfile -t COMPREPLY < <(compgen -f -- "$word")
                        return ;;
                    \(pattern { $0.value == "NODE" })) typed=-; next=$(_matriarch_members) ;;
                    \(pattern { $0.value != "FILE" && $0.value != "NODE" })) return ;;
                esac
                case $typed in
                    '') next='\(firstWords.joined(separator: " "))' ;;
            \((groups + commands).joined())    esac
                mapfile -t COMPREPLY < <(compgen -W "$next" -- "$word")
            }
            complete -F _matriarch matriarch

            """
    }

    // MARK: zsh

    static var zsh: String {
        func described(_ pairs: [(String, String)]) -> String {
            pairs.map { " \(($0.0 + ":" + $0.1).shellQuoted)" }.joined()
        }
        let groups = groupNames.map { word in
            let pairs = followers(of: word).map { ($0.name, $0.entry.summary) }
            return "        \(word)) words=(\(described(pairs).dropFirst())) ;;\n"
        }
        let commands = names.map { name, entry in
            let specifications = entry.allFlags.map { " " + zshFlag($0).shellQuoted }.joined()
            let operand =
                entry.operand.map { " " + ("1:\($0.value):" + zshValues($0.value)).shellQuoted } ?? ""
            return "        '\(name)') _arguments\(specifications)\(operand) ;;\n"
        }
        let first = firstWords.map { ($0, summary(of: $0)) }
        return """
            #compdef matriarch
            # Tab completion for the matriarch command in zsh. This script is generated.
            _matriarch_members() { compadd -- $(\(members)) }

            _matriarch_next() {
                local -a words
                case $1 in
                    '') words=(\(described(first).dropFirst())) ;;
            \(groups.joined())    esac
                _describe command words
            }

            _matriarch() {
                if ((CURRENT == 2)); then _matriarch_next ''; return; fi
                local typed=$words[2]
                if [[ $typed == (\(groupNames.joined(separator: "|"))) ]]; then
                    if ((CURRENT == 3)); then _matriarch_next $typed; return; fi
                    typed+=" $words[3]"
                    shift words
                    ((CURRENT--))
                fi
                shift words
                ((CURRENT--))
                case $typed in
            \(commands.joined())    esac
            }
            _matriarch "$@"

            """
    }

    private static func zshFlag(_ flag: CommandFlag) -> String {
        let help = flag.help.replacing("[", with: "\\[").replacing("]", with: "\\]")
        return "--\(flag.name)[\(help)]" + (flag.value.map { ":\($0):" + zshValues($0) } ?? "")
    }

    private static func zshValues(_ kind: String) -> String {
        ["FILE": "_files", "NODE": "_matriarch_members"][kind] ?? " "
    }

    // MARK: fish

    static var fish: String {
        func line(_ condition: String, _ rest: String, _ help: String) -> String {
            let escaped = help.replacing("\\", with: "\\\\").replacing("'", with: "\\'")
            return "complete -c matriarch -n '\(condition)' \(rest) -d '\(escaped)'\n"
        }
        let first = firstWords.map { line("__matriarch_typed", "-a \($0)", summary(of: $0)) }
        let second = firstWords.flatMap { word in
            followers(of: word).map { line("__matriarch_typed \(word)", "-a \($0.name)", $0.entry.summary) }
        }
        let flagsAndOperands = names.flatMap { name, entry in
            let operand = "-a '(__matriarch_members)'"
            let operands =
                entry.operand?.value == "NODE" ? [line("__matriarch_typed \(name)", operand, "member")] : []
            return operands
                + entry.allFlags.map { flag in
                    line("__matriarch_in \(name)", "-l \(flag.name)" + fishValues(flag.value), flag.help)
                }
        }
        return """
            # Tab completion for the matriarch command in fish. This script is generated.
            function __matriarch_members; \(ShellCompletionScripts.members); end

            # The words before the cursor without flags, in one line.
            function __matriarch_words
                set -l words (commandline -opc)
                string match -v -- '-*' $words[2..] | string join ' '
            end

            # They are exactly these.
            function __matriarch_typed; test "$(__matriarch_words)" = "$argv"; end

            # They begin with these.
            function __matriarch_in; string match -q -- "$argv *" "$(__matriarch_words) "; end

            complete -c matriarch -f

            """ + (first + second + flagsAndOperands).joined()
    }

    private static func fishValues(_ kind: String?) -> String {
        switch kind {
        case nil: ""
        case "FILE": " -r -F"
        case "NODE": " -x -a '(__matriarch_members)'"
        default: " -x"
        }
    }
}
