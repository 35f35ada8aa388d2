import Primitives
import Replication

// Work takes simulated time, during which the loops run no other task.
extension SimulatedProcess {
    /// Loops that work for longer than this without a break count as a fault of their node.
    private static let harmlessWork = Interval.milliseconds(50)

    func charge(forReceiving payload: Bytes) { charge(PeerPayloadItem.items(of: payload).count) }

    func charge(for output: ShardOutput) {
        charge(
            output.payloads.reduce(output.records.count + output.leaderChanges.count) {
                $0 + PeerPayloadItem.items(of: $1.payload).count
            })
    }

    private func charge(_ units: @autoclosure () -> Int) {
        let cost = simulation.plan.load.workCost
        guard cost > .zero, case let units = UInt64(units()), units > 0 else { return }
        guard loopTime.charge(cost * units, now: now) > SimulatedProcess.harmlessWork else { return }
        simulation.coverage.add(.overloadedLoop)
        simulation.disturbed(node, until: loopTime.freeAt)
    }
}
