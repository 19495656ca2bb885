/// A command of patronictl or repmgr, together with its translation into a Matriarch command.
/// `CompatibilityCommandTable` lists these commands.
struct CompatibilityCommand: Sendable {
    /// The positional arguments that a patronictl or repmgr command accepts after its name.
    enum OperandSyntax: Sendable {
        /// The command takes no operands.
        case none
        /// The command takes an optional cluster name: `[CLUSTER]`.
        case cluster
        /// The command takes either the cluster's name or the node that is to become the primary:
        /// `[CLUSTER|NODE]`.
        case clusterOrTarget
        /// The command takes an optional cluster name and a node name: `[CLUSTER] NODE`.
        case clusterAndNode
        /// The command takes the operands of `patronictl flush`: `[CLUSTER] [NODE] restart|switchover`.
        case flush
        /// The command takes no operands, and the node on which the user runs it is to become the primary.
        case thisNode
    }

    /// What Matriarch does when a user types the patronictl or repmgr command.
    enum CommandMapping: Sendable {
        /// Matriarch runs its own equivalent command, which consists of these words.
        case runs([String], OperandSyntax)
        /// Matriarch runs nothing, and prints this message. The message says what to type instead, or why no
        /// command is needed.
        case advice(String)
    }

    /// A flag of a patronictl or repmgr command.
    struct Flag: Sendable {
        /// How a patronictl or repmgr flag is translated for Matriarch.
        enum FlagMapping: Sendable {
            /// The flag is replaced by this Matriarch flag, which gets the same value, if there is one.
            case becomes(Control.Flag)
            /// The flag is dropped, because it asks for something that Matriarch does anyway.
            case ignored
            case refused(String)
            /// The flag's value selects a list of Matriarch flags from the dictionary. Any other value is
            /// refused with the message in `otherwise`.
            case choice([String: [String]], otherwise: String)
            /// The flag is the `--force` of patronictl or repmgr. It is dropped with a note, and is never
            /// translated to Matriarch's `--force`, which would accept data loss.
            case force
            /// The flag is translated to `--watch`. It may be followed by an interval in seconds, which is
            /// ignored.
            case watch
            /// The flag's value is a time, which is passed to `--at`, or the word `now`, which runs the
            /// command immediately.
            case scheduled
            /// The flag's value names the member that the user expects to be the current primary.
            case primary
            /// The flag's value has the form KEY=VALUE and changes a Postgres setting. KEY must be `prefix`
            /// followed by the setting's name.
            case setting(prefix: String)
        }

        let spellings: [String]
        let takesValue: Bool
        let effect: FlagMapping

        /// Declares a flag.
        ///
        /// - Parameter spellings: The flag's alternative names, separated by spaces. A final `=` means that
        ///   the flag takes a value, as in `-f --format =`.
        init(_ spellings: String, _ effect: FlagMapping) {
            self.spellings = spellings.split(separator: " ").map(String.init).filter { $0 != "=" }
            takesValue = spellings.hasSuffix("=")
            self.effect = effect
        }
    }

    let names: [String]
    let meaning: CommandMapping
    var flags: [Flag]

    init(_ names: String..., runs words: String, _ operands: OperandSyntax = .none, flags: [Flag] = []) {
        self.names = names
        meaning = .runs(words.split(separator: " ").map(String.init), operands)
        self.flags = flags
    }

    init(_ names: String..., advice: String) {
        self.names = names
        meaning = .advice(advice)
        flags = []
    }
}
