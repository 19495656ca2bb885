internal import Platform

/// Turns statement logging and `pgaudit` logging off and on for one session.
///
/// Periodic maintenance that mostly reads pauses the logging, so that it does not fill the server log. It
/// resumes the logging before it changes a role or a setting, so that an audit still sees those changes.
extension Connection {
    func pauseLogging(until deadline: Deadline) throws(PostgresError) {
        _ = try command(SessionOptions.unlogged.map { "set \($0);" }.joined(), until: deadline)
        isLoggingPaused = true
    }

    func resumeLogging(until deadline: Deadline) throws(PostgresError) {
        guard isLoggingPaused else { return }
        let names = SessionOptions.unlogged.map { $0.prefix { $0 != "=" } }
        _ = try command(names.map { "reset \($0);" }.joined(), until: deadline)
        isLoggingPaused = false
    }
}
