import LogStore
import Primitives

/// Derives the incarnation (start number) of each process from its node's clock and disk.
final class Incarnations: SimulationComponent {
    unowned let simulation: Simulation
    /// The highest incarnation that each node has used.
    private var newest: [NodeID: Incarnation] = [:]

    init(_ simulation: Simulation) { self.simulation = simulation }

    /// Returns the lowest incarnation for a node's next process, as `OpenedDirectory` chooses it.
    func firstIncarnation(of node: NodeID) -> Incarnation {
        let volume = simulation.volume(of: node)
        guard plant != .incarnationReused || volume.store == nil else { return volume.minimumIncarnation }
        let least = max(fromClock(of: node), volume.minimumIncarnation)
        let next = max(least, Incarnation(volume.incarnation.rawValue + 1))
        // The incarnation is in use if disks were swapped within a clock unit, with a clock correction in between.
        let isTaken = next == newest[node] && next != volume.incarnation
        return isTaken ? Incarnation(next.rawValue + 1) : least
    }

    /// Converts a node's clock to an incarnation, counted from `WallClocks.epoch`. Simulated nodes restart fifty times
    /// as often as real ones, so the unit is 20 ms instead of a second.
    private func fromClock(of node: NodeID) -> Incarnation {
        Incarnation(UInt32(clamping: 1 + (simulation.clocks.wall(of: node).milliseconds - WallClocks.epoch) / 20))
    }

    /// Whether the node has started on another disk within the same clock unit. No real disk swap is that fast.
    func isTooSoonAfterSwap(_ node: NodeID) -> Bool {
        let newest = newest[node]
        return newest == fromClock(of: node) && newest != simulation.volume(of: node).incarnation
    }

    func opened(_ node: NodeID, _ recovered: RecoveredStore) {
        simulation.setVolume(of: node) {
            $0.store = recovered.storeID
            $0.incarnation = recovered.incarnation
            $0.minimumIncarnation = Incarnation(1)
        }
        newest[node] = max(newest[node] ?? Incarnation(0), recovered.incarnation)
    }

    /// The incarnation that the node's clock gives now; nil if that is not above all earlier ones.
    func unused(for node: NodeID) -> Incarnation? {
        fromClock(of: node) > newest[node] ?? Incarnation(0) ? fromClock(of: node) : nil
    }
}
