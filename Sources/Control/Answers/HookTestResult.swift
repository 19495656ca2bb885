/// The result of `matriarch alarms --test` on one member. The properties are the keys that `--json` prints.
public struct HookTestResult: Codable, Hashable, Sendable {
    public enum Verdict: String, Codable, Sendable {
        case passed = "passed"
        case failed = "failed"
        case noHook = "no-hook"
        /// The member could not be asked, so it is not known whether it has a hook that works.
        case notTested = "not-tested"
    }

    /// How long the test waits for a member. The test call may have to wait for one real call, and each of
    /// the two may take the largest allowed `hook_timeout`.
    public static let timeout = Duration.seconds(125)

    public var node: String
    public var result: Verdict
    public var text: String

    public init(_ node: String, _ result: Verdict, _ text: String) {
        (self.node, self.result, self.text) = (node, result, text)
    }
}
