internal import Platform
internal import Supervision

/// Something that the source of a clone has and this machine lacks.
struct Lack: Equatable {
    let text: String
    /// Without it Postgres would not start here, or would keep clients out.
    let isVital: Bool
}

/// Names what this machine lacks before anything is copied. A new member waits for what is vital.
///
/// A member that has data never waits: it keeps its own settings, and the cluster may need its copy.
struct CloneNeeds {
    let plan: ClonePlan
    let context: OperationContext
    /// The clone will run with the source's configuration files.
    let isFirstClone: Bool

    private static let interval = Duration.seconds(2)
    /// The attempt fails after this time, so that the next one has the cluster's newest settings.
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

    /// The text travels in this member's reports, so its size is limited.
    private func list(_ lacks: [Lack]) -> String {
        let most = 6
        let more = lacks.count > most ? "; and \(lacks.count - most) more" : ""
        return lacks.prefix(most).map { String($0.text.prefix(300)) }.joined(separator: "; ") + more
    }

    /// A question that the source refuses to answer does not hold the clone up.
    private func lacks() throws -> [Lack] {
        let session = try context.openSession(at: plan.source)
        do {
            let settings = SettingNeeds(plan: plan, instance: context.instance, source: session)
            let catalog = CatalogNeeds(instance: context.instance, source: session)
            return (isFirstClone ? try settings.lacks() : []) + (try catalog.lacks())
        } catch let error as PostgresError where error.state != nil {
            context.note("can't check whether this machine has everything that the clone needs: \(error)")
            return []
        }
    }
}
