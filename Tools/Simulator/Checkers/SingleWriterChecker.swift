import Consensus

/// I4: never two servers that may acknowledge writes, from the first that can until the last process of the
/// other is gone.
///
/// Excepted, as the protocol excepts it: machines that were paused, a clock that jumped, and a guard that was
/// stopped together with its agent. A primary that an operator gave up writes until it hears of it: in each
/// generation there is one writer.
struct SingleWriterChecker: Checker {
    let name = "I4 single writer"
    let sights: [Sight] = [.writers]

    mutating func observe(_ seen: Observation, in world: World) -> String? {
        guard case .writersChanged = seen else { return nil }
        let writers = world.machines.filter { $0.postgres.mightAcknowledge && $0.hardware.isAlive }
        for machine in world.machines {
            guard let original = machine.original, original.mightAcknowledge(in: world), !machine.isExcused,
                let other = writers.first(where: { !$0.isExcused && $0.generation == original.generation })
            else { continue }
            return "\(other.id) may acknowledge writes beside the original of \(machine.id)"
        }
        guard writers.count > 1, !writers.contains(where: \.isExcused) else { return nil }
        let isOverlap = writers.contains { one in
            writers.contains { $0 !== one && $0.generation == one.generation }
        }
        if !isOverlap { return nil }
        return writers.map(\.id.name).joined(separator: " and ") + " may both acknowledge writes"
    }
}
