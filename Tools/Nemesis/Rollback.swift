/// A major upgrade that was rolled back, with the times at which the upgrade began and the rollback ended.
///
/// A rollback discards every write to the new version, and says so.
struct Rollback: Sendable {
    var major: Int
    var began: Int
    var ended: Int

    /// - Returns: the operations without those that a discarded version has answered. The judges then demand
    ///   all that the old version has acknowledged, and take anything left of the new one for invented.
    static func survivors(of clientOperations: [ClientOperation], after rollbacks: [Rollback])
        -> [ClientOperation]
    {
        clientOperations.filter { operation in
            !rollbacks.contains {
                operation.major == $0.major && ($0.began...$0.ended).contains(operation.sent)
            }
        }
    }
}
