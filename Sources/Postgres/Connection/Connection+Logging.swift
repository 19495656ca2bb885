internal import Platform

/// For a periodic round that mostly reads. An audit still sees what it changes of roles and settings.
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
