import Primitives
import Replication
import Topology

/// Random faults of whole zones, long absences of nodes, and the growth of the cluster.
struct ZoneFaults: SimulationComponent {
    unowned let simulation: Simulation

    func begin() {
        faults.every(plan.layout.zoneOutage) { failZone() }
        faults.every(plan.layout.longAbsence) {
            guard simulation.nodesKeptDown.isEmpty else { return }
            keepDown([anyNode], for: randomTime(.seconds(2), .seconds(6)))
        }
        faults.every(plan.layout.joiners > 0 ? options.duration / 8 : nil) { grow() }
    }

    private func failZone() {
        let zone = cluster.zone(around: anyNode)
        if random.oneIn(2) {
            simulation.coverage.add(.zoneLoss)
            keepDown(zone, for: randomTime(.milliseconds(200), .seconds(6)))
        } else {
            simulation.coverage.add(.zonePartition)
            faults.cutOff(zone)
        }
    }

    private func keepDown(_ nodes: [NodeID], for time: Interval) {
        let running = nodes.filter { simulation.process($0) != nil }
        let isPowerLoss = random.oneIn(2)
        for node in running { simulation.crash(node, isPowerLoss: isPowerLoss) }
        simulation.nodesKeptDown.formUnion(running)
        scheduler.after(time) { if hasFaults { simulation.nodesKeptDown.subtract(running) } }
    }

    private func grow() {
        let missingCount = plan.nodes - simulation.size
        guard missingCount > 0, topology.hasReachedFloor else { return }
        cluster.grow(by: 1 + Int(random.next(below: UInt64(missingCount))))
    }
}
