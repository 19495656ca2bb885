import Consensus
import Control
import Supervision
import Testing

@testable import matriarchd

@Suite struct SettingsHandlerTests {
    @Test func whatNobodyTriedIsNotSetAndMayBeTakenBack() throws {
        let change = try SettingsChange([.settings: "wrok_mem=8MB"])
        #expect(SettingsHandler.refusal(to: change, [], given: [])?.verdict == .tryAgain)
        let reset = try SettingsChange([.keys: "work_mem"])
        #expect(SettingsHandler.refusal(to: reset, [], given: []) == nil)
    }

    @Test func aCommitLevelThatWouldBeOverruledIsRefused() throws {
        func refusal(_ words: String, _ mode: SyncQuorum.Mode) throws -> String? {
            SettingsHandler.overruling(of: try SettingsChange([.settings: words]), in: mode)
        }
        #expect(try refusal("synchronous_commit=off", .quorum)?.contains("synchronous_mode = quorum") == true)
        #expect(try refusal("Synchronous_Commit=LOCAL", .quorumStrict) != nil)
        #expect(try refusal("synchronous_commit=off\nsynchronous_mode=quorum", .off) != nil)
        #expect(try refusal("synchronous_commit=remote_apply", .quorum) == nil)
        #expect(try refusal("synchronous_commit=off", .automatic) == nil)
        #expect(try refusal("synchronous_commit=off\nsynchronous_mode=off", .quorum) == nil)
    }

    @Test func aCommitLevelThatWillBeOverruledIsWarnedOf() throws {
        func warns(_ words: String, _ mode: SyncQuorum.Mode, _ shared: [PostgresSetting] = []) throws -> Bool
        {
            let change = try SettingsChange([.settings: words])
            return SettingsHandler.commitWarning(of: change, in: mode, shared: shared) != nil
        }
        let weak = [PostgresSetting("synchronous_commit", "off")]
        #expect(try warns("synchronous_commit=off", .automatic))
        #expect(try warns("synchronous_mode=quorum", .off, weak))
        #expect(try !warns("synchronous_commit=off", .off))
        #expect(try !warns("work_mem=8MB", .automatic, weak))
    }
}
