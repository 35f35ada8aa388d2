import LogStore
import Primitives

/// Derives the incarnation (start number) of each process from its node's clock and disk.
final class Incarnations: SimulationComponent {
    unowned let simulation: Simulation
    private var highestUsed: [NodeID: Incarnation] = [:]

    init(_ simulation: Simulation) { self.simulation = simulation }

    /// Returns the lowest incarnation for a node's next process, as `OpenedDirectory` chooses it.
    func firstIncarnation(of node: NodeID) -> Incarnation {
        let volume = simulation.volume(of: node)
        guard plant != .incarnationReused || volume.directoryID == nil else { return volume.minimumIncarnation }
        let lowerBound = max(clockIncarnation(of: node), volume.minimumIncarnation)
        let next = max(lowerBound, Incarnation(volume.incarnation.rawValue + 1))
        // The incarnation is in use if disks were swapped within a clock unit, with a clock correction in between.
        let isTaken = next == highestUsed[node] && next != volume.incarnation
        return isTaken ? Incarnation(next.rawValue + 1) : lowerBound
    }

    /// Converts a node's clock to an incarnation, counted from `WallClocks.epoch`. Simulated nodes restart fifty times
    /// as often as real ones, so the unit is 20 ms instead of a second.
    private func clockIncarnation(of node: NodeID) -> Incarnation {
        Incarnation(UInt32(clamping: 1 + (simulation.clocks.wall(of: node).milliseconds - WallClocks.epoch) / 20))
    }

    /// Whether the node has started on another disk within the same clock unit. No real disk swap is that fast.
    func isTooSoonAfterSwap(_ node: NodeID) -> Bool {
        let highestUsed = highestUsed[node]
        return highestUsed == clockIncarnation(of: node) && highestUsed != simulation.volume(of: node).incarnation
    }

    func opened(_ node: NodeID, _ recovered: RecoveredDirectory) {
        simulation.setVolume(of: node) {
            $0.directoryID = recovered.directoryID
            $0.incarnation = recovered.incarnation
            $0.minimumIncarnation = Incarnation(1)
        }
        highestUsed[node] = max(highestUsed[node] ?? Incarnation(0), recovered.incarnation)
    }

    /// The incarnation that the node's clock gives now; nil if that is not above all earlier ones.
    func unused(for node: NodeID) -> Incarnation? {
        clockIncarnation(of: node) > highestUsed[node] ?? Incarnation(0) ? clockIncarnation(of: node) : nil
    }
}
