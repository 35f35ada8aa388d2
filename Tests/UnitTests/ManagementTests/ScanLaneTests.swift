import Management
import Testing

@Suite struct ScanLaneTests {
    private struct Failure: Error {}

    private actor Occupancy {
        private var current = 0
        private(set) var peak = 0
        private(set) var served = 0

        func enter() {
            current += 1
            peak = max(peak, current)
        }

        func leave() {
            current -= 1
            served += 1
        }
    }

    @Test func requestsRunOneAtATimeAlsoAfterFailures() async {
        let lane = ScanLane()
        let occupancy = Occupancy()
        await withTaskGroup(of: Void.self) { tasks in
            for number in 0..<40 {
                tasks.addTask {
                    try? await lane.run {
                        await occupancy.enter()
                        for _ in 0..<10 { await Task.yield() }
                        await occupancy.leave()
                        if number.isMultiple(of: 3) { throw Failure() }
                    }
                }
            }
        }
        #expect(await occupancy.peak == 1)
        #expect(await occupancy.served == 40)
    }

    @Test func aRequestThatHasWaitedTooLongIsRefused() async {
        await #expect(throws: (any Error).self) { try await ScanLane(waitLimit: .zero).run { 1 } }
    }
}
