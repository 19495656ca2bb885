/// A command of patronictl or repmgr, and what becomes of it here. `ForeignCommandTable` lists them.
struct ForeignCommand: Sendable {
    /// What the words after the command's name are.
    enum Operands: Sendable {
        case none
        /// `[CLUSTER]`
        case cluster
        /// `[CLUSTER|NODE]`, where the node becomes the primary.
        case clusterOrTarget
        /// `[CLUSTER] NODE`
        case clusterAndNode
        /// `[CLUSTER] [NODE] restart|switchover`
        case flush
        /// None, and the node that the command is typed on becomes the primary.
        case thisNode
    }

    enum Meaning: Sendable {
        /// The words of our command.
        case runs([String], Operands)
        /// What to type instead, or why nothing is needed.
        case advice(String)
    }

    struct Flag: Sendable {
        enum Effect: Sendable {
            /// One of our flags, with the value if there is one.
            case becomes(Control.Flag)
            /// It asks for what happens anyway.
            case ignored
            case refused(String)
            /// Our flags for each value that has a counterpart, and the advice for the others.
            case choice([String: [String]], otherwise: String)
            /// The other tool's `--force`, which never consents to a loss here.
            case force
            /// Its value, if any, is an interval in seconds.
            case watch
            /// Its value is a time, or `now`.
            case scheduled
            /// Its value names the member that must be the primary.
            case primary
            /// Its value is KEY=VALUE, and the key of a Postgres setting begins with `prefix`.
            case setting(prefix: String)
        }

        let spellings: [String]
        let takesValue: Bool
        let effect: Effect

        /// - Parameter spellings: parted by spaces; a last `=` says that a value follows.
        init(_ spellings: String, _ effect: Effect) {
            self.spellings = spellings.split(separator: " ").map(String.init).filter { $0 != "=" }
            takesValue = spellings.hasSuffix("=")
            self.effect = effect
        }
    }

    let names: [String]
    let meaning: Meaning
    var flags: [Flag]

    init(_ names: String..., runs words: String, _ operands: Operands = .none, flags: [Flag] = []) {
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
