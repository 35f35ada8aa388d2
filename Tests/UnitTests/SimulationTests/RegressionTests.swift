import Primitives
import Simulation
import Testing

/// Situations that have revealed bugs. They are scenarios, because every new kind of fault changes all seeds.
@Suite struct RegressionTests {
    @Test(arguments: [
        // A learner of a group with a short log must acknowledge an entry before it becomes a voter.
        Scenario.uncommittedPromotion,
        // The entries that an interrupted transfer leaves in a log must not count as the leader's.
        .interruptedTransfer,
    ])
    func aScenarioReachesItsGoalAndIsDeterministic(scenario: Scenario) {
        let options = SimulationOptions(seed: 3, duration: .seconds(1), scenario: scenario)
        let result = Simulation(options).run()
        #expect(result.failure == nil)
        #expect(result.coverage[scenario.goal] > 0)
        #expect(Simulation(options).run().hash == result.hash)
    }

    @Test func aScenarioFailsIfItMissesItsGoal() {
        let options = SimulationOptions(
            seed: 2, duration: .seconds(1), scenario: .massRestart, idleQueues: 3, workCost: .zero)
        #expect(Simulation(options).run().failure?.detail == "there were no tasks of overloaded loops")
    }

    @Test func someSeedsHaveFiveNodesOrManyQueues() {
        let results = (1...16 as ClosedRange<UInt64>).map {
            Simulation(SimulationOptions(seed: $0, duration: .seconds(3))).run()
        }
        #expect(results.allSatisfy { $0.failure == nil })
        #expect(results.contains { $0.nodes == 5 } && results.contains { $0.nodes == 3 })
        #expect(results.contains { $0.queues > 4 })
    }
}
