import Glibc
import Lab
import Nemesis

let usage = """
    usage: matriarch-nemesis [--minutes N] [--seed N] [--nodes N] [--only NAME,…] [--loads NAME,…]
                             [--history FILE] [--archive] [--operator] [--keep-sessions] [--alarms]
           matriarch-nemesis soak [--minutes N]
           matriarch-nemesis copies|files|layouts [--minutes N] [--seed N] [--only NAME,…]

    Makes a cluster on this machine, breaks it in ever new ways while clients write, and tells whether
    anything that they were told was untrue. Needs root; touches nothing but its own namespaces and files.

      --minutes  how long; 10
      --seed     which strikes in which order; at random
      --nodes    3, or 5 for more kinds of partitions
      --only     of: \(Nemesis.faultNames.joined(separator: ", "))
                 and with --alarms of: \(Nemesis.drillNames.joined(separator: ", "))
                 and of these, which imply --operator:
                 \(Nemesis.operationNames.joined(separator: ", "))
      --loads    of: \(Nemesis.loadNames.joined(separator: ", "))
      --history  a new file for all that clients did, a JSON object on each line
      --archive  archives WAL with pgBackRest, and in the end restores and looks for every write there too
      --operator changes settings, secrets, versions and members between the strikes, and tells whether
                 `status --check` and `explain` were true
      --alarms   lets one strike at a time last, and tells whether the hook and `events` were right
      --keep-sessions
                 sets proxy_sessions = keep

    soak runs pgbench with a failover each minute, and tells whether programs or their files grow.

    copies gives one member a flaw in each round, and tells whether what it acknowledges can be replayed.
    --only     of: \(Drill.copies.names.joined(separator: ", "))

    files lets each operation of the agents on a file fail once, and tells whether all members recover.
    --only     of: \(Drill.files.names.joined(separator: ", "))

    layouts loses the primary of one of the manual's layouts, with untouched settings, and counts the rows.
    --only     of: \(Drill.layouts.names.joined(separator: ", "))

    Exits with 0 when all is well, with 1 when something is wrong.
    """

func fail(_ text: String, _ code: Int32) -> Never {
    printLine("matriarch-nemesis: \(text)", to: STDERR_FILENO)
    exit(code)
}

func options(_ words: ArraySlice<String>, isSoak: Bool, drill: Drill?) -> Nemesis.Options {
    var options = Nemesis.Options()
    var rest = words
    while let name = rest.popFirst() {
        if name == "--help" {
            printLine(usage)
            exit(0)
        }
        if isSoak, name != "--minutes" { fail("soak takes no \(name); see --help", 64) }
        if let drill, !["--minutes", "--seed", "--only"].contains(name) {
            fail("\(drill) takes no \(name); see --help", 64)
        }
        let switches: [String: WritableKeyPath<Nemesis.Options, Bool>] = [
            "--archive": \.archives, "--keep-sessions": \.keepsSessions, "--operator": \.hasOperator,
            "--alarms": \.judgesAlarms,
        ]
        if let option = switches[name] {
            options[keyPath: option] = true
            continue
        }
        guard let value = rest.popFirst() else { fail("\(name) needs a value; see --help", 64) }
        let isTaken: Bool
        switch name {
        case "--minutes":
            isTaken = take(Double(value).flatMap { $0 > 0 && $0 < 1e6 ? $0 : nil }, &options.minutes)
        case "--seed": isTaken = take(UInt64(value), &options.seed)
        case "--nodes": isTaken = take(Int(value).flatMap { [3, 5].contains($0) ? $0 : nil }, &options.nodes)
        case "--only":
            options.only = Set(value.split(separator: ",").map(String.init))
            isTaken = options.only.isSubset(
                of: drill?.names ?? Nemesis.faultNames + Nemesis.drillNames + Nemesis.operationNames)
            if !options.only.isDisjoint(with: Nemesis.operationNames) { options.hasOperator = true }
        case "--loads":
            options.loads = Set(value.split(separator: ",").map(String.init))
            isTaken = options.loads.isSubset(of: Nemesis.loadNames)
        case "--history":
            options.history = value
            isTaken = true
        default: fail("there is no \(name); see --help", 64)
        }
        if !isTaken { fail("\(name) can't be '\(value)'; see --help", 64) }
    }
    if options.judgesAlarms, options.hasOperator { fail("--alarms and --operator exclude each other", 64) }
    if options.history.isEmpty { options.history = "nemesis-\(options.seed)-\(getpid()).jsonl" }
    return options
}

func take<Value>(_ value: Value?, _ target: inout Value) -> Bool {
    if let value { target = value }
    return value != nil
}

let isSoak = CommandLine.arguments.dropFirst().first == "soak"
let drill = CommandLine.arguments.dropFirst().first.flatMap(Drill.init)
let chosen = options(
    CommandLine.arguments.dropFirst(isSoak || drill != nil ? 2 : 1), isSoak: isSoak, drill: drill)
guard Machine.isRoot else { fail("network namespaces need root", 77) }
do {
    if isSoak {
        guard try Soak(minutes: chosen.minutes).run().isEmpty else { exit(1) }
        printLine("All is well: nothing has grown beyond its bound")
    } else if let drill {
        guard try drill.run(minutes: chosen.minutes, from: chosen.seed, only: chosen.only).isEmpty else {
            exit(1)
        }
        printLine("All is well: nothing acknowledged was lost, and every member recovered")
    } else {
        printLine("seed \(chosen.seed)")
        guard try Nemesis(chosen).run().isEmpty else { exit(1) }
        printLine(
            "All is well: nothing acknowledged was lost, nothing was invented, and one member wrote at a time"
        )
    }
} catch {
    fail("\(error)", 1)
}
