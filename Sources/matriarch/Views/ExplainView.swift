import Supervision

/// Formats the human-readable output of `matriarch explain`.
struct ExplainView {
    let told: ClusterExplanation
    let screen: TerminalFormatter
    /// Whether the user named a single member. Only that member is then shown, in full detail.
    var isAboutOne = false

    var text: String {
        var lines = isAboutOne ? [] : primary + [""]
        let alarms = (told.alarms ?? []).filter { alarm in
            isAboutOne || !told.blockages.contains { alarm.text.contains($0.reason) }
        }
        if !alarms.isEmpty { lines += ProblemsView(problems: alarms, screen: screen).lines + [""] }
        if !told.members.isEmpty {
            lines.append("Could the member be promoted now?")
            lines += rows(told.members.map { ($0.name, verdict($0), isAboutOne ? details($0) : reasons($0)) })
        }
        if !told.losses.isEmpty {
            lines += ["", "If a machine is lost now"]
            lines += rows(
                told.losses.map { ("if \($0.lost.joined(separator: " or ")) is lost:", "", [$0.text]) })
        }
        if let zones = told.zoneLosses, !zones.isEmpty {
            lines += ["", "If a zone is lost now"]
            lines += rows(zones.map { ($0.zone, $0.lost.joined(separator: ", "), [$0.text]) })
        }
        return lines.joined(separator: "\n") + "\n"
    }

    private var primary: [String] {
        var lines = screen.wrap(screen.paint(told.summary, told.writable ? .good : .bad), behind: "")
        for reason in told.reasons { lines += screen.wrap(reason, behind: "  ") }
        for blockage in told.blockages {
            lines += screen.wrap(blockage.reason, behind: "  why:        ")
            if let remedy = blockage.remedy { lines += screen.wrap(remedy, behind: "  what to do: ") }
        }
        return lines
    }

    private func verdict(_ member: ClusterExplanation.PromotionEligibility) -> String {
        if member.name == told.primary { return screen.paint("primary", .good) }
        return member.canLead ? screen.paint("yes", .good) : screen.paint("no", .warning)
    }

    private func reasons(_ member: ClusterExplanation.PromotionEligibility) -> [String] {
        member.name == told.primary ? [] : member.reasons
    }

    private func details(_ member: ClusterExplanation.PromotionEligibility) -> [String] {
        var lines = reasons(member)
        if let waitsFor = member.waitsFor { lines.append("status from its agent: \(waitsFor)") }
        if let rule = member.rule {
            lines.append(
                "current step of its agent (rule \(rule)): "
                    + (member.ruleWhy
                        ?? "no description; this member may run a newer version of Matriarch than "
                        + "the agent that answered this command"))
        }
        return lines
    }

    /// Formats `rows` as a table of three columns: the name, the verdict, and the sentences. Each sentence
    /// starts on a new line in the last column.
    private func rows(_ rows: [(name: String, verdict: String, sentences: [String])]) -> [String] {
        let names = rows.map(\.name.count).max() ?? 0
        let verdicts = rows.map { TerminalFormatter.length(of: $0.verdict) }.max() ?? 0
        return rows.flatMap { row -> [String] in
            let heading =
                "  " + TextTable.padded(row.name, to: names)
                + (verdicts == 0 ? "" : "  " + TextTable.padded(row.verdict, to: verdicts))
            let blank = String(repeating: " ", count: TerminalFormatter.length(of: heading))
            if row.sentences.isEmpty { return [heading] }
            return row.sentences.enumerated().flatMap { place, sentence in
                screen.wrap(sentence, behind: (place == 0 ? heading : blank) + "  ")
            }
        }
    }
}
