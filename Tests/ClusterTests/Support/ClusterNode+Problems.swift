import FoundationEssentials
import Lab
import Testing

/// One entry of `problems` in the status.
struct ShownProblem: Decodable {
    let kind: String
    let member: String?
    let part: String?
    let cause: String
    let remedy: String

    /// The SQL statements that the remedy ends with.
    var statements: [String] {
        remedy.split(separator: ": ").last?.split(separator: "; ").map(String.init) ?? []
    }
}

extension ClusterNode {
    func problems(ofKind kind: String) throws -> [ShownProblem] {
        struct Status: Decodable { let problems: [ShownProblem] }
        let output = try command("status", "--json").output
        return try JSONDecoder().decode(Status.self, from: Data(output.utf8)).problems.filter {
            $0.kind == kind
        }
    }
}

extension Cluster {
    /// Has the primary repeat its checks until the status shows so many problems of this kind.
    @discardableResult
    func untilProblems(_ kind: String, count: Int) throws -> [ShownProblem] {
        var found: [ShownProblem] = []
        try until("the status has \(count) problems of the kind \(kind)", within: Arena.timeout) {
            let primary = try primary()
            _ = try primary.command("checks", primary.name, "--now")
            found = try primary.problems(ofKind: kind)
            return found.count == count
        }
        return found
    }
}
