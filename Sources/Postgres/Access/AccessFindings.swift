internal import Platform
public import Supervision

/// The checks of `matriarch doctor` that concern access rules and users' physical replication slots.
extension PostgresInstance {
    /// Returns the findings that `matriarch doctor` reports about who may log in to this member. This call
    /// blocks, so it must not run on the agent's control thread.
    public func accessFindings(within budget: Duration) -> [DiagnosticFinding] {
        var findings: [DiagnosticFinding] = []
        do {
            let generated = try Files.readText(AccessFileGenerator.hbaFile(self))
            if let failure = AccessFileGenerator.failure(in: generated) {
                let remedy =
                    "correct the rules with `matriarch access set`, or fix the cause on this machine "
                    + "and restart the member with `matriarch restart`"
                findings.append(DiagnosticFinding(.alarm, "access", failure, remedy: remedy))
            }
            let rules = try HBARule.all(in: generated)
            let matcher = try AccessMatcher(self, until: .after(budget))
            findings += try hostsslFindings(rules, matcher) + nameFindings(rules) + slotFindings(matcher)
            // All members have the same roles, so only the primary reports on superusers.
            if try matcher.query("select pg_is_in_recovery()").value == "f" {
                findings += try superuserFindings(rules, matcher)
            }
        } catch {
            findings.append(
                DiagnosticFinding(.note, "access", "the access rules could not be examined: \(error)"))
        }
        return findings
    }

    private func hostsslFindings(_ rules: [HBARule], _ matcher: AccessMatcher) throws -> [DiagnosticFinding] {
        guard
            let line = rules.filter({ $0.kind == .hostssl }).compactMap({
                ParsedAccessRules.origin(of: $0.line)
            })
            .min(),
            try matcher.query("show ssl").value == "off"
        else { return [] }
        return [
            DiagnosticFinding(
                .warning, "access",
                "line \(line) of the access rules is a hostssl rule, which matches no client because ssl "
                    + "is off",
                remedy: "matriarch config set tls=on")
        ]
    }

    private func nameFindings(_ rules: [HBARule]) throws -> [DiagnosticFinding] {
        let own = try ResolvedNetworks.read(for: rules)
        return rules.compactMap { rule in
            guard let line = ParsedAccessRules.origin(of: rule.line), let problem = rule.unmatchedName(own)
            else {
                return nil
            }
            return DiagnosticFinding(
                .warning, "access", "in line \(line) of the access rules, \(problem)",
                remedy: "correct the name in DNS or /etc/hosts, or replace the name in the rule with the "
                    + "host's IP address")
        }
    }

    private func superuserFindings(_ rules: [HBARule], _ matcher: AccessMatcher) throws -> [DiagnosticFinding]
    {
        try matcher.superusers().compactMap { role in
            let opening = try matcher.allowingRules(in: rules, for: role.name).first { rule, network in
                network.length <= 1
                    && (role.hasPassword || !["scram-sha-256", "md5", "password"].contains(rule.method))
            }
            guard let rule = opening?.rule else { return nil }
            let line = ParsedAccessRules.origin(of: rule.line)
            var finding = DiagnosticFinding.advice(
                "access",
                "the superuser \(role.name) may log in from anywhere"
                    + (line.map { ", by line \($0) of the rules (\(rule.method))" } ?? ": no rules are set"),
                remedy:
                    "first run `matriarch access show > rules.conf`. In that file, list the networks that "
                    + "\(role.name) may log in from. Then run `matriarch access set rules.conf`")
            if rule.method == "trust" { finding.isAdvice = nil }
            return finding
        }
    }

    /// Returns a note for each user-created physical replication slot, because these slots do not survive a
    /// failover. The active slot of a standby cluster (another cluster that replicates from this one) is
    /// skipped, because that cluster moves its slot by itself.
    private func slotFindings(_ matcher: AccessMatcher) throws -> [DiagnosticFinding] {
        let statement = """
            select slot_name from pg_replication_slots
            where slot_type = 'physical' and not temporary and slot_name not like 'matriarch\\_%'
                and not (active and starts_with(slot_name, '\(StandbySource.slotPrefix)'))
            order by 1 limit 20
            """
        return try matcher.query(statement).cells.map { row in
            DiagnosticFinding(
                .note, "slots",
                "the physical slot \(row[0] ?? "") is on this member only. After a failover, the new "
                    + "primary may lack the WAL that the slot's consumer needs. On this member, the slot "
                    + "keeps WAL until it is dropped",
                remedy:
                    "so that the consumer finds a new primary, list all members as hosts in its connection "
                    + "string, with Postgres's own port \(port) and target_session_attrs=primary. Let the "
                    + "consumer create its slot there (pg_receivewal --create-slot --if-not-exists). "
                    + "Drop a slot that a failover leaves behind once the consumer no longer needs its WAL")
        }
    }
}
