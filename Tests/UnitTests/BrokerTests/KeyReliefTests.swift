import Gateway
import Testing

struct KeyReliefTests {
    @Test(
        arguments: [
            ([], Int.max), ([400, 600], .max), ([5_000], 1_000), ([5_000, 10, 90], 900), ([5_000, 600, 100], 450),
        ] as [([Int], Int)])
    func onlyTheLargestQueuesExceedTheCeiling(counts: [Int], ceiling: Int) {
        #expect(DeduplicationKeyLimiter.ceiling(of: counts, memoryLimit: 400_000) == ceiling)
    }
}
