/// The shell completion scripts and manual pages that the packages install. They are generated from the
/// tables of commands and settings. The package build runs `matriarch --generate NAME` to print each of them.
public enum GeneratedPackageFile: String, CaseIterable, Sendable {
    case bash
    case zsh
    case fish
    case matriarchPage = "matriarch.1"
    case matriarchdPage = "matriarchd.8"
    case settingsPage = "matriarch.conf.5"

    public var text: String {
        switch self {
        case .bash: ShellCompletionScripts.bash
        case .zsh: ShellCompletionScripts.zsh
        case .fish: ShellCompletionScripts.fish
        case .matriarchPage: ManualPages.matriarch
        case .matriarchdPage: ManualPages.matriarchd
        case .settingsPage: ManualPages.settings
        }
    }
}
