extension Instance {
    /// The primary `a`, and its standby `b`.
    static func withStandby() throws -> (Instance, Instance) {
        let (a, b) = (try Instance("a"), try Instance("b"))
        try a.found()
        try b.join(a)
        return (a, b)
    }

    static func withTwoStandbys() throws -> (Instance, Instance, Instance) {
        let ((a, b), c) = (try withStandby(), try Instance("c"))
        try c.join(a)
        return (a, b, c)
    }
}
