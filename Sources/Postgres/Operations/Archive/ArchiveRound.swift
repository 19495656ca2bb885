internal import Supervision

struct ArchiveRound {
    let plan: ArchivePlan

    func run(in context: OperationContext) throws -> ArchiveOutcome {
        throw PostgresError.refused("archiving", "not built")
    }
}
