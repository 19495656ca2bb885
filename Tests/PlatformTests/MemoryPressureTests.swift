import Testing

@testable import Platform

@Suite struct MemoryPressureTests {
    @Test func theKernelsCountOfKillsIsRead() {
        #expect(OOMKillCounter.kills(in: "nr_free_pages 12\noom_kill 3\noom_kill_other 9\n") == 3)
        #expect(OOMKillCounter.kills(in: "nr_free_pages 12\n") == nil)
        #expect(OOMKillCounter.kills != nil, "this kernel does not tell")
    }
}
