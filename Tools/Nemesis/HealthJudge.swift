/// Holds what the cluster said of its health against what clients found.
enum HealthJudge {
    /// How long the cluster may take to notice an unannounced change, in microseconds.
    static let grace = 15_000_000

    /// From when on the cluster must know of all changes among these facts.
    static func endOfGrace(_ facts: some Sequence<Fact>) -> Int { facts.reduce(0, endOfGrace) }

    private static func endOfGrace(_ end: Int, after fact: Fact) -> Int {
        switch fact {
        case .unannounced(_, let ended): ended + grace
        case .checked(let began): min(end, began)
        default: end
        }
    }

    /// - Parameter facts: in the order in which they happened.
    static func complaints(_ facts: [Fact]) -> [String] {
        var complaints: [String] = []
        var graceEnds = 0
        // Nothing has harmed the cluster since it was last green, so it has no reason to refuse a command.
        var isUnharmed = true
        // One complaint is enough for all looks between two recoveries.
        var hasLied = false
        for fact in facts {
            graceEnds = endOfGrace(graceEnds, after: fact)
            switch fact {
            case .unannounced: isUnharmed = false
            case .checked: break
            case .order(let order):
                complaints += judge(order, isUnharmed: isUnharmed)
                if order.isBad, order.refusal == nil { isUnharmed = false }
            case .look(let look):
                guard look.isGreen, look.at >= graceEnds, !look.wasOvertaken, !look.failures.isEmpty, !hasLied
                else { break }
                hasLied = true
                complaints.append(
                    "FALSE HEALTH: status --check exited with 0 on \(look.node) \(when(look.at)), and a new "
                        + "client could not write: \(told(look.failures))")
            case .loss(let loss):
                isUnharmed = false
                if loss.at >= graceEnds { complaints += judge(loss) }
            case .recovery(let recovery):
                (isUnharmed, hasLied) = (recovery.failures.isEmpty, false)
                if isUnharmed { break }
                complaints.append(
                    "NOT GREEN: all was mended, and still \(when(recovery.at)): \(told(recovery.failures))")
            }
        }
        return complaints
    }

    /// How much there was to judge.
    static func summary(_ facts: [Fact]) -> String {
        var (orders, green, overtaken, losses) = (0, 0, 0, 0)
        for fact in facts {
            switch fact {
            case .order: orders += 1
            case .look(let look) where look.wasOvertaken: overtaken += 1
            case .look(let look) where look.isGreen: green += 1
            case .loss: losses += 1
            default: break
            }
        }
        return "\(orders) commands, \(losses) promised losses, \(green) looks at a green cluster; "
            + "\(overtaken) more were excused by a change of the primary"
    }

    private static func judge(_ order: Fact.Order, isUnharmed: Bool) -> [String] {
        let command = "`matriarch \(order.words)` \(when(order.at))"
        if let refusal = order.refusal {
            return order.isBad || !isUnharmed ? [] : ["REFUSED: \(command), in a sound cluster: \(refusal)"]
        }
        guard order.isBad, order.isGreenAfterwards else { return [] }
        return ["ACCEPTED: \(command) is harmful, and status --check exited with 0 after it"]
    }

    private static func judge(_ loss: Fact.Loss) -> [String] {
        let promise = "explain said of the loss of \(loss.node) \(when(loss.at)): '\(loss.promise)'"
        if !loss.failures.isEmpty {
            return ["NOT BORNE: \(promise), and a new client could not write: \(told(loss.failures))"]
        }
        guard loss.owesStandby, !loss.hasSynchronousStandby else { return [] }
        return ["ONE COPY: \(promise), and no synchronous standby followed"]
    }

    private static func when(_ moment: Int) -> String { "at \(Double(moment / 1000) / 1000) s" }

    private static func told(_ failures: [String]) -> String { failures.joined(separator: "; ") }
}
