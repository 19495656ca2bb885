internal import Supervision

/// Renders the output of `matriarch explain` on the status page: which members could take over as primary,
/// and what would happen if a machine or a zone were lost.
extension StatusPage {
    var why: HTML {
        guard isValid, let told = report.explain?() else { return "<section id=\"why\"></section>" }
        return """
            <section id="why"><div><h2>Which members could take over now</h2>
            <dl>\(told.members.map { candidate($0, told) })</dl></div>
            <div><h2>If a machine is lost now</h2><dl>\(told.losses.map(loss))</dl>\
            \(zones(told))</div></section>
            """
    }

    private func candidate(_ member: ClusterExplanation.PromotionEligibility, _ told: ClusterExplanation)
        -> HTML
    {
        let leads = member.name == told.primary
        let verdict = leads ? "current primary" : member.canLead ? "yes" : "no"
        let reasons = leads ? told.reasons : member.reasons
        let why = reasons.isEmpty ? "" : ": " + reasons.joined(separator: "; ")
        return "<div><dt>\(member.name)</dt><dd>\(verdict)\(why)</dd></div>"
    }

    private func zones(_ told: ClusterExplanation) -> HTML {
        guard let zones = told.zoneLosses, !zones.isEmpty else { return .none }
        let rows: [HTML] = zones.map { "<div><dt>\($0.zone)</dt><dd>\($0.text)</dd></div>" }
        return "<h2>If a zone is lost now</h2><dl>\(rows)</dl>"
    }

    private func loss(_ loss: ClusterExplanation.MemberLossForecast) -> HTML {
        "<div><dt>\(loss.lost.joined(separator: " or "))</dt><dd>\(loss.text)</dd></div>"
    }
}
