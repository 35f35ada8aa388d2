import PeerLink
import Testing

@Suite struct SendBudgetTests {
    @Test func onlyGrowthOfLargestBuffersIsRejectedOverLimit() {
        let budget = SendBudget(limit: 100)
        #expect(budget.replace(0, with: 90))
        #expect(budget.replace(0, with: 20))
        #expect(!budget.replace(90, with: 91))
        #expect(budget.replace(91, with: 0))
        #expect(budget.replace(20, with: 100))
        #expect(!budget.replace(100, with: 101))
    }
}
