/// What packages install besides the programs, made from the tables of commands and settings:
/// `matriarch --generate NAME` prints it while the package is built.
public enum GeneratedText: String, CaseIterable, Sendable {
    case bash
    case zsh
    case fish
    case matriarchPage = "matriarch.1"
    case matriarchdPage = "matriarchd.8"
    case settingsPage = "matriarch.conf.5"

    public var text: String {
        switch self {
        case .bash: Completion.bash
        case .zsh: Completion.zsh
        case .fish: Completion.fish
        case .matriarchPage: ManualPages.matriarch
        case .matriarchdPage: ManualPages.matriarchd
        case .settingsPage: ManualPages.settings
        }
    }
}
