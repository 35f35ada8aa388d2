import Gateway
import Testing

@Suite struct DescriptorBudgetTests {
    @Test func clientBudgetReservesDescriptorsForTheNode() {
        #expect(DescriptorBudget.clients(limit: 65_536, loops: 3) == 65_227)
        #expect(DescriptorBudget.clients(limit: 1_024, loops: 3) == 715)
        #expect(DescriptorBudget.clients(limit: 1_024, loops: 128) == 340)
    }

    @Test func highDescriptorLimitAllowsMorePeers() {
        #expect(DescriptorBudget.reserveForGrowth(limit: 65_536, workers: 16) == 456)
        #expect(DescriptorBudget.reserveForGrowth(limit: 1_024, workers: 16) == 0)
    }

    @Test func lowLimitIsSplitBetweenClientsAndTheNode() {
        #expect(DescriptorBudget.clients(limit: 400, loops: 3) == 100)
        #expect(DescriptorBudget.clients(limit: 120, loops: 3) == 30)
        #expect(DescriptorBudget.clients(limit: 3, loops: 3) == 1)
    }

    @Test func managementGetsDescriptorsAtAnyLimit() {
        #expect(DescriptorBudget.management(limit: 65_536, clients: 20_000) == 45_336)
        #expect(DescriptorBudget.management(limit: 1_024, clients: 715) == 128)
        #expect(DescriptorBudget.management(limit: 200, clients: 50) == 25)
        #expect(DescriptorBudget.management(limit: 3, clients: 1) == 1)
    }
}
