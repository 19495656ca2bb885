import Consensus
import TestSupport

@testable import Supervision

extension Stage {
    func tellResources(_ command: ScriptCommand) throws {
        let word = command.bare.first ?? ""
        if command.name == "paths" {
            feed(.pathsChecked(command.pathChecks))
        } else if command.name == "short", let resource = Shortage.Resource(rawValue: word) {
            feed(.ranShort(Shortage(resource, "it lacks \(word)", silencesLogins: command.has("silent"))))
        } else if let program = Crash.Program(rawValue: word) {
            feed(.crashed(Crash(of: program, at: now)))
        } else {
            throw ScriptError(place: command.place, problem: "no such resource or program")
        }
    }
}

extension ScriptCommand {
    var pathChecks: [PathCheck] {
        func members(_ key: String) -> [MemberID] {
            self[key]?.split(separator: ",").map { MemberID(String($0)) } ?? []
        }
        return members("lost").map { PathCheck(to: $0, lostBytes: 1500, passedBytes: 1400) }
            + members("passed").map { PathCheck(to: $0, passedBytes: 1500) }
    }
}
