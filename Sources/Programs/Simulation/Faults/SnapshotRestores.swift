import LogStore
import Primitives
import Replication
import Topology

/// Takes a snapshot of any node's disk at any moment, and restores it later, while any nodes are down. No confirmed
/// message may be lost, and the cluster must recover without an operator.
struct SnapshotRestores: SimulationComponent {
    unowned let simulation: Simulation
    /// The mean time between the end of one restore and the next snapshot.
    let pause: Interval

    func begin() {
        scheduler.after(randomTime(.milliseconds(1), pause * 2)) {
            guard hasFaults else { return }
            guard topology.hasReachedFloor, health.missingVoter == nil, health.canSpare([]) else { return begin() }
            let node = anyNode
            let absent = nodes.filter { $0 != node && random.oneIn(UInt64(simulation.size) - 1) }
            keepDown(absent)
            scheduler.after(randomTime(.milliseconds(1), .seconds(12))) {
                let snapshot = simulation.volume(of: node).snapshot(&random)
                scheduler.after(randomTime(.milliseconds(1), .seconds(4))) {
                    simulation.nodesKeptDown.subtract(absent)
                    if hasFaults { restore(snapshot, on: node) }
                }
            }
        }
    }

    private func keepDown(_ absent: [NodeID]) {
        simulation.nodesKeptDown.formUnion(absent)
        for node in absent {
            if let process = process(node), random.oneIn(2) {
                faults.stop(process)
            } else {
                simulation.crash(node, isPowerLoss: random.oneIn(2))
            }
        }
    }

    private func restore(_ snapshot: Volume, on node: NodeID) {
        // Incarnations come from the clock. A real restore takes long enough for it to pass all earlier ones.
        guard simulation.incarnations.unused(for: node) != nil, let directoryID = snapshot.directoryID,
            directoryID == simulation.volume(of: node).directoryID
        else { return begin() }
        var snapshot = snapshot
        if random.oneIn(4) || isException(snapshot, of: node) { snapshot.origin = .copy }
        let absent = nodes.filter { $0 != node && process($0) != nil && random.oneIn(2) }
        for stopped in absent + [node] { simulation.crash(stopped, isPowerLoss: random.oneIn(2)) }
        simulation.nodesKeptDown.formUnion(absent)
        directories.restore(snapshot, on: node)
        if snapshot.origin == .original { simulation.coverage.add(.restoredSnapshot) }
        for started in nodes { simulation.start(started) }
        scheduler.after(randomTime(.milliseconds(1), .seconds(4))) {
            simulation.nodesKeptDown.subtract(absent)
            simulation.wait(for: .seconds(600), step: .milliseconds(50)) {
                !hasFaults || process(node)?.isReady ?? false
            } then: { _ in
                begin()
            }
        }
    }

    /// Whether the guarantee excepts the snapshot: it is from the node's last second of contact with some peer, or from
    /// its next five seconds of work. A running peer may be about to store one more count.
    private func isException(_ snapshot: Volume, of node: NodeID) -> Bool {
        guard let recent = snapshot.counts?.recent else { return true }
        return nodes.contains { peer in
            let stored = simulation.volume(of: peer).counts?.peers[node]?.count ?? 0
            let isRunning = process(peer) != nil
            return peer != node && (recent.contains(stored) || isRunning && stored < recent.last ?? 0)
        }
    }
}
