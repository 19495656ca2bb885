internal import Platform

/// Whether this member's Postgres would start with its files and programs as they are now.
public enum NextStart {
    /// Postgres' own error; nil when it would start, there is no data, or the trial gave no verdict.
    ///
    /// This call waits for a trial server, for up to ten seconds. It does not touch a running Postgres.
    public static func objection(at instance: PostgresInstance) -> String? {
        guard DryStart.isPossible(at: instance) else { return nil }
        do { return try DryStart(TrialServer(instance)).failure() } catch {
            Log.warning("the next start of Postgres could not be tried", [("error", "\(error)")])
            return nil
        }
    }
}
