/// The result of waiting until the local Postgres has reached a requested LSN.
public enum WALWaitResult: Hashable, Sendable {
    case reached(LSN)
    /// The wait timed out. The value is the LSN that the local Postgres has reached so far.
    case late(LSN)
    /// The local WAL position is unknown. The value is the reason.
    case unknown(String)
}
