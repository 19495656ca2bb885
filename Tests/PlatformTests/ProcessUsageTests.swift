import Glibc
import Platform
import Testing

@Suite struct ProcessUsageTests {
    /// In a process of its own: other tests take memory too.
    @Test(.enabled(if: getenv("MATRIARCH_SANITIZE") == nil, "sanitizers have a malloc of their own"))
    func largeBlocksGoBackToTheKernel() async {
        await #expect(processExitsWith: .success) {
            ProcessUsage.keepHeapSmall()
            let before = try #require(ProcessUsage.residentBytes)
            for _ in 0..<3 {
                let segment = try #require(malloc(16 << 20))
                memset(segment, 1, 16 << 20)
                free(segment)
            }
            #expect(try #require(ProcessUsage.residentBytes) - before < 8 << 20)
        }
    }

    @Test(.enabled(if: getenv("MATRIARCH_SANITIZE") == nil, "sanitizers have a malloc of their own"))
    func freePagesBetweenUsedBlocksGoBackToTheKernel() async {
        await #expect(processExitsWith: .success) {
            ProcessUsage.keepHeapSmall()
            let blocks = try (0..<512).map { _ in try #require(malloc(64 << 10)) }
            for block in blocks { memset(block, 1, 64 << 10) }
            for (index, block) in blocks.enumerated() where index % 16 != 15 { free(block) }
            let before = try #require(ProcessUsage.residentBytes)
            ProcessUsage.trimHeap()
            #expect(before - (try #require(ProcessUsage.residentBytes)) > 16 << 20)
        }
    }
}
