import FoundationEssentials
import Lab
import Platform
import TestSupport
import Testing

extension BadInput {
    @Suite(
        "Refusals, dry runs and checks of the command line", .serialized, .requiresPostgres, .requiresCluster)
    struct AnswerTests {
        private struct Failure: Decodable {
            let verdict: String
            let reason: String
            let exitCode: Int32
        }

        /// Fails unless stdout is one object that repeats stderr and the exit code.
        private func expectFailure(_ node: ClusterNode, _ words: [String], _ code: Int32, _ text: String)
            throws
        {
            let told = try node.command(words + ["--json"])
            let decoder = JSONDecoder()
            decoder.keyDecodingStrategy = .convertFromSnakeCase
            let failure = try decoder.decode(Failure.self, from: Data(told.output.utf8))
            #expect(told.status == code && failure.exitCode == code, "\(words): \(told.error)")
            #expect(failure.verdict == "refused")
            #expect(failure.reason.contains(text) && told.error.contains(text), "\(words): \(failure.reason)")
            #expect(try node.command(words).output == "", "\(words)")
        }

        @Test("With --json a failure is one object on stdout")
        func failures() throws {
            let lone = try LoneNode()
            try expectFailure(lone.node, ["stauts"], 64, "did you mean 'status'?")
            try expectFailure(lone.node, ["status"], 69, "the agent is not reachable")
            try expectFailure(lone.node, ["user", "list"], 69, "matriarchd")
            let findings = try lone.node.command("doctor", "--json")
            #expect(findings.status == 1 && findings.output.split(separator: "\n").count == 1)
            #expect(findings.error.contains("attention"), "\(findings.error)")
            try lone.node.start()
            try lone.cluster.until(lone.cluster.isWhole, within: LoneNode.timeout)
            let stranger = "pg9 is not a member; the members are pg1"
            for words in [["restart"], ["events", "--node"], ["member", "remove", "--dry-run"]] {
                try expectFailure(lone.node, words + ["pg9"], 1, stranger)
            }
            try expectFailure(lone.node, ["status", "--check", "--watch"], 64, "can't be used together")
            let weak = ["config", "set", "synchronous_mode=quorum", "synchronous_commit=off"]
            try expectFailure(lone.node, weak, 1, "would have no effect")
            try lone.cluster.destroy()
        }

        private func threeNodes() throws -> Cluster {
            let cluster = try Cluster(
                Cluster.Options(nodes: 3, placement: .loopback, settings: ["lease_duration": "3s"]),
                programs: Programs(directory: BuiltPrograms.directory))
            for node in cluster.nodes { try node.start() }
            try cluster.until(cluster.isWhole, within: LoneNode.timeout)
            try cluster.until("three vote", within: LoneNode.timeout) {
                try cluster.primary().view().members.filter(\.voter).count == 3
            }
            return cluster
        }

        @Test("A switchover without a quorum says so, and that it still waits")
        func withoutQuorum() throws {
            let cluster = try threeNodes()
            let left = try cluster.primary()
            for node in cluster.others(than: left) { _ = try node.stop() }
            try cluster.until("the primary has stepped down", within: LoneNode.timeout) {
                try left.command("status").output.contains("Primary none")
            }
            let told = try left.run(["timeout", "13", cluster.programs["matriarch"], "switchover"]).output
            let lines = told.split(separator: "\n")
            #expect(lines.contains { $0.hasPrefix("DETAIL: ") && $0.contains("majority") }, "\(told)")
            #expect(lines.contains { $0.hasPrefix("INFO: still waiting after 1") }, "\(told)")
            try cluster.destroy()
        }

        @Test("A standby's dry run says what the leader then does, and changes nothing")
        func dryRun() throws {
            let cluster = try threeNodes()
            let primary = try cluster.primary()
            let (asked, gone) = (cluster.others(than: primary)[0], cluster.others(than: primary)[1])
            try cluster.until("three vote, and the cluster is whole", within: LoneNode.timeout) {
                let plan = try? asked.command("member", "demote-voter", gone.name, "--dry-run").output
                return plan?.contains("no automatic failover") == true
                    && (try? asked.command("status", "--check").status) == 0
            }
            _ = try gone.stop()
            try cluster.until("the check fails", within: LoneNode.timeout) {
                let told = try? asked.command("status", "--check")
                return told?.status == 1 && told?.error.contains("\(gone.name) is unreachable") == true
            }
            let plan = try asked.command("member", "remove", gone.name, "--dry-run")
            #expect(plan.status == 0 && plan.output.hasSuffix("Nothing was changed\n"), "\(plan.error)")
            let question = try asked.commandAtTerminal(["member", "remove", gone.name])
            #expect(
                question.status == 1 && question.output.contains("ends automatic failover"), "\(question)")
            #expect(try !primary.command("events", "--all").output.contains("member-leaving"))
            let done = try asked.command("member", "remove", gone.name, "--yes")
            let steps = plan.output.split(separator: "\n").filter { $0.hasPrefix("  ") }.map {
                $0.dropFirst(2)
            }
            #expect(
                steps.count == 3 && done.output.split(separator: "\n").starts(with: steps), "\(done.output)")
            #expect(try primary.command("events", "--all").output.contains("member-leaving"))
            let former = try asked.command("events", "--node", gone.name)
            #expect(former.status == 0, "\(former.error)")
            try cluster.destroy()
        }
    }
}
