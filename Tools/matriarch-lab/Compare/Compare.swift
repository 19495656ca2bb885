import Lab

/// `matriarch-lab compare`: the same faults for Matriarch and its peers, one product at a time.
///
/// Each series of runs replaces its lines in the results, and the table and the chart are made anew from all
/// of them. So the comparison can be run in parts.
struct Compare {
    private var products = Product.all
    private var faults = Fault.allCases
    private var loads = BenchmarkLoad.allCases
    private var hasStalls = true
    private var runs = 3

    init(_ words: [String]) throws {
        var rest = words[...]
        while let word = rest.popFirst() {
            if word == "--report" {
                products = []
                continue
            }
            switch (word, rest.popFirst()) {
            case ("--only", let names?): products = try Self.choose(names, of: Product.all, by: \.key)
            case ("--fault", let names?):
                let chosen = try Self.choose(names, of: Fault.allCases.map(\.rawValue) + ["stalls"]) { $0 }
                (faults, hasStalls) = (chosen.compactMap(Fault.init), chosen.contains("stalls"))
            case ("--load", let names?):
                loads = try Self.choose(names, of: BenchmarkLoad.allCases, by: \.rawValue)
            case ("--runs", let number?) where Int(number) ?? 0 > 0: runs = Int(number) ?? 1
            default:
                throw LabError(
                    "compare takes --only PRODUCTS, --fault FAULTS, --load LOADS, --runs NUMBER and "
                        + "--report, not '\(word)'")
            }
        }
    }

    private static func choose<Choice>(_ names: String, of all: [Choice], by key: (Choice) -> String) throws
        -> [Choice]
    {
        try names.split(separator: ",").map { name in
            if let found = all.first(where: { key($0) == name }) { return found }
            throw LabError("'\(name)' is none of \(all.map(key).joined(separator: ", "))")
        }
    }

    func run() throws {
        for product in products {
            var arena: Arena?
            if hasStalls { try measureStalls(of: product) }
            for load in loads {
                for fault in faults {
                    let series = try (0..<runs).map { index in
                        try measure(product, fault, load, later: .seconds(index) / runs, in: &arena)
                    }
                    var results = try Results.read()
                    results.replace(with: series)
                    try results.write()
                }
            }
        }
        let results = try Results.read()
        try results.publish()
        printLine("\n" + results.table)
    }

    private func measureStalls(of product: Product) throws {
        var arena: Arena?
        var results = try Results.read()
        let version = try product.version()
        for stall in Stall.allCases {
            try results.stalls.find(stall, of: product, version: version) { length in
                let present = try arena ?? Arena(product, running: product.startForStalls?())
                let isBorne = try present.bears(stall, for: length)
                arena = isBorne ? present : nil
                let verdict = isBorne ? "tolerated" : "not tolerated"
                printLine("\(product.name), \(stall.title) for \(length.forPeople): \(verdict)")
                return isBorne
            }
            try results.write()
        }
    }

    /// A cluster that does not return to full strength by itself is made anew for the next run.
    private func measure(
        _ product: Product, _ fault: Fault, _ load: BenchmarkLoad, later delay: Duration,
        in arena: inout Arena?
    ) throws -> Results.Run {
        if arena?.load != load, load == .idle { arena = nil }
        let present = try arena ?? Arena(product)
        try present.put(under: load)
        let run = try present.suffer(fault, later: delay)
        arena = run.fullStrength == nil ? nil : present
        printLine(
            "\(product.name), \(fault.title), \(load.title): no writes for \(run.away?.forPeople ?? "ever"), "
                + "full strength \(run.fullStrength.map { "after \($0.forPeople)" } ?? "not reached"), "
                + "\(run.lost) lost")
        return run
    }
}

extension Compare {
    enum Fault: String, CaseIterable {
        case switchover, postmaster, machine, isolated, boot

        var title: String {
            switch self {
            case .switchover: "switchover"
            case .postmaster: "postmaster killed"
            case .machine: "primary's machine lost"
            case .isolated: "primary isolated"
            case .boot: "all machines boot"
            }
        }
    }
}
