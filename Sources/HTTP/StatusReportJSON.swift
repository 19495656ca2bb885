internal import Consensus
internal import Platform
public import Supervision

/// Encodes a `StatusReport` as the JSON of `matriarch status --json` and of `/status`. It adds a readable
/// date (`time`) to each scheduled command, next to the time in seconds (`at`). The JSON can still be decoded
/// as a `StatusReport`.
public struct StatusReportJSON: Encodable {
    private struct Entry: Encodable {
        let command: ScheduledCommand

        private enum CodingKeys: String, CodingKey { case kind, at, time, member, region }

        func encode(to encoder: any Encoder) throws {
            var keys = encoder.container(keyedBy: CodingKeys.self)
            try keys.encode(command.kind, forKey: .kind)
            try keys.encode(command.at, forKey: .at)
            try keys.encode(command.time, forKey: .time)
            try keys.encode(command.member, forKey: .member)
            try keys.encode(command.region, forKey: .region)
        }
    }

    private enum CodingKeys: String, CodingKey { case scheduled }

    private let report: StatusReport

    public init(_ report: StatusReport) { self.report = report }

    public func encode(to encoder: any Encoder) throws {
        try report.encode(to: encoder)
        var keys = encoder.container(keyedBy: CodingKeys.self)
        try keys.encode((report.scheduled ?? []).map(Entry.init), forKey: .scheduled)
    }
}

extension ScheduledCommand {
    /// The time for which the command is scheduled, in ISO 8601 format, such as `2026-11-21T02:00:00Z`.
    var time: String { WallClock.iso8601((at, 0)).prefix(19) + "Z" }
}
