internal import Platform
internal import Supervision

/// A prerequisite, such as a library, locale or file, that the source server of a clone has and this machine
/// lacks.
struct MissingPrerequisite: Equatable {
    let text: String
    /// Whether Postgres would fail to start on this machine, or would refuse clients, without the
    /// prerequisite.
    let isVital: Bool
}

/// Reports the prerequisites that this machine lacks, before a clone copies anything. A new member waits
/// until the operator has installed the vital prerequisites (see `MissingPrerequisite.isVital`).
///
/// A member that already has data never waits, because it keeps its own configuration files, and because the
/// cluster may need this member's copy of the data.
struct ClonePrerequisiteCheck {
    let plan: ClonePlan
    let context: OperationContext
    /// Whether this member has no data yet, so that its Postgres will run with the source's configuration
    /// files.
    let isFirstClone: Bool

    private static let interval = Duration.seconds(2)
    /// The longest wait for missing prerequisites. The clone attempt then fails, so that the next attempt is
    /// made with the cluster's newest settings.
    private static let timeout = Duration.seconds(300)

    func wait(_ doing: String) throws {
        let end = Deadline.after(Self.timeout)
        var told: String?
        while true {
            let lacks = try lacks()
            let vital = lacks.filter { $0.isVital && isFirstClone }
            if vital.isEmpty {
                if told != nil {
                    context.tell(.progress("the missing prerequisites are now present, so copying can begin"))
                }
                let text = lacks.isEmpty ? nil : "the clone goes ahead, but this machine lacks \(list(lacks))"
                context.note(text, ifNewAbout: "clone")
                return
            }
            let text = "waiting until this machine has \(list(vital))"
            if text != told { context.tell(.waiting(text)) }
            if context.verified.isNews("clone", text) { context.note("nothing is copied yet: \(text)") }
            told = text
            if end.isPast { throw PostgresError.refused(doing, "still \(text)") }
            Deadline.poll(for: Self.interval, every: .milliseconds(50)) { context.cancellation.isCancelled }
            try context.cancellation.check(doing)
        }
    }

    /// Joins the descriptions of the missing prerequisites into one text. The text is shortened, because it
    /// is sent to other members in this member's status reports.
    private func list(_ lacks: [MissingPrerequisite]) -> String {
        let most = 6
        let more = lacks.count > most ? "; and \(lacks.count - most) more" : ""
        return lacks.prefix(most).map { String($0.text.prefix(300)) }.joined(separator: "; ") + more
    }

    /// Queries the source and returns the prerequisites that this machine lacks. If the source answers a
    /// query with an SQL error, the result is empty, so that a failed check does not block the clone.
    private func lacks() throws -> [MissingPrerequisite] {
        let session = try context.openSession(at: plan.source)
        do {
            let settings = SettingsPrerequisiteCheck(plan: plan, instance: context.instance, source: session)
            let catalog = CatalogPrerequisiteCheck(instance: context.instance, source: session)
            return (isFirstClone ? try settings.lacks() : []) + (try catalog.lacks())
        } catch let error as PostgresError where error.state != nil {
            context.note("can't check whether this machine has everything that the clone needs: \(error)")
            return []
        }
    }
}
