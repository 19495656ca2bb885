import FoundationEssentials
import Platform
import TestSupport
import Testing

@testable import Lab

/// A machine or a container on which a test types commands as root.
protocol ShellHost: AnyObject {
    var name: String { get }

    /// Runs `script` in bash, which stops at the first command that fails.
    func attempt(_ script: String, within limit: Duration) throws -> Tool.Outcome
}

/// A host in a network namespace of the laboratory, whose links a test can cut.
protocol NetworkedHost: ShellHost {
    var port: Network.Port { get }
}

extension ShellHost {
    func attempt(_ script: String) throws -> Tool.Outcome { try attempt(script, within: .seconds(120)) }

    /// Runs `script` and returns its output. If the script fails, the error contains all that it printed.
    @discardableResult
    func type(_ script: String, within limit: Duration = .seconds(120)) throws -> String {
        let outcome = try attempt(script, within: limit)
        if outcome.status == 0 { return outcome.output }
        throw LabError(
            "\(name)# \(script)\nended with \(outcome.status)\n\(outcome.output.suffix(4000))"
                + outcome.error.suffix(4000))
    }

    /// Runs `script` on a terminal, at which somebody answers each question with yes.
    func typeAndConfirm(_ script: String, within limit: Duration = .seconds(120)) throws {
        let command = ("bash -ec " + script.shellQuoted).shellQuoted
        let answers = "(while sleep 1 && echo yes; do :; done 2>&- || true)"
        try type("\(answers) | script -qec \(command) /dev/null", within: limit)
    }

    /// Waits until a script succeeds.
    func waitFor(_ script: String, sourceLocation: SourceLocation = #_sourceLocation) {
        waitUntil(
            "\(name)# \(script)", within: .seconds(120), every: .milliseconds(300),
            sourceLocation: sourceLocation
        ) { (try? attempt(script).status) == 0 }
    }

    fileprivate var report: StatusReport? {
        guard let text = try? attempt("matriarch status --json").output else { return nil }
        return try? JSONDecoder().decode(StatusReport.self, from: Data(text.utf8))
    }
}

private struct StatusReport: Decodable {
    struct Member: Decodable {
        let name: String, state: String, role: String
        /// A check of the machine fails when that is busy, as it is with tests.
        let serving: Bool
    }
    let primary: String?
    let writable: Bool
    let members: [Member]
}

/// The hosts of one cluster.
extension Array where Element: ShellHost {
    func primary() throws -> Element {
        let name = lazy.compactMap(\.report).first { $0.writable }?.primary
        // The error is thrown and not recorded, because some callers wait until there is a primary.
        guard let name else { throw LabError("nobody is primary") }
        return try #require(first { $0.name == name }, "there is no \(name)")
    }

    func standby() throws -> Element {
        let primary = try primary()
        return try #require(first { $0 !== primary })
    }

    /// Waits until a member other than `old` accepts writes. The others still name a lost primary for one
    /// lease.
    func waitForSuccessor(of old: Element) {
        waitUntil("another than \(old.name) is primary", within: .seconds(120), every: .milliseconds(300)) {
            (try? primary().name).map { $0 != old.name } == true
        }
    }

    /// Waits until the first member that answers sees `count` members in order.
    func waitUntilWhole(_ count: Int = 3, sourceLocation: SourceLocation = #_sourceLocation) throws {
        let isWhole = waitUntil(
            "\(count) members are in order", within: .seconds(120), every: .milliseconds(300),
            sourceLocation: sourceLocation
        ) {
            guard let last = lazy.compactMap(\.report).first, last.writable else { return false }
            return last.members.filter { $0.state == "started" && $0.serving }.count == count
        }
        if isWhole { return }
        let words = map { host in
            let script = "matriarch status; journalctl --no-pager -n 40 -u 'matriarch*'"
            return "--- \(host.name)\n" + ((try? host.attempt(script).output) ?? "switched off\n")
        }
        throw LabError(words.joined())
    }
}
