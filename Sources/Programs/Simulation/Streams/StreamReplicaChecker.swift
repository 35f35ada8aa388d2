import Primitives
import Replication
import StreamLog
import Topology

/// Tracks which nodes hold which stream records, and checks that no node deletes the last intact copy of a record.
final class StreamReplicaChecker {
    private unowned let simulation: Simulation
    private unowned let checker: StreamChecker
    /// The entries that the logs of each data directory held when its last process ended.
    private var logs: [DirectoryID: [GroupID: (base: LogIndex, last: LogIndex)]] = [:]

    init(_ simulation: Simulation, _ checker: StreamChecker) {
        self.simulation = simulation
        self.checker = checker
    }

    func crashed(_ process: SimulatedProcess) {
        var entries: [GroupID: (base: LogIndex, last: LogIndex)] = [:]
        for group in checker.models.keys { entries[group] = log(of: group, in: process) }
        logs[process.shard.directoryID] = entries
    }

    private func log(of group: GroupID, in process: SimulatedProcess) -> (base: LogIndex, last: LogIndex)? {
        let shard = process.shard(of: group)
        return shard.replicaState(of: group).map { (shard.inspector.base(of: group), $0.durable) }
    }

    /// The retained records that are in a node's files, and those that its log would write there.
    private func records(of group: GroupID, _ model: StreamModel, on node: NodeID) -> OffsetRanges {
        var availableRanges = model.records(on: simulation.disk(of: node).copy(), of: group)
        let entries =
            if let process = simulation.process(node) {
                log(of: group, in: process)
            } else {
                simulation.volume(of: node).directoryID.flatMap { logs[$0]?[group] }
            }
        if let entries, entries.base < entries.last {
            availableRanges.insert(model.end(after: entries.base)..<model.end(after: entries.last))
        }
        return availableRanges
    }

    /// Returns the retained records that are in the files of `node`, and that none of `others` has.
    func lastCopies(of group: GroupID, on node: NodeID, among others: [NodeID]) -> OffsetRanges {
        guard let model = checker.models[group] else { return OffsetRanges() }
        var uniqueRanges = model.records(on: simulation.disk(of: node).copy(), of: group)
        for other in others where other != node && !uniqueRanges.isEmpty {
            uniqueRanges = uniqueRanges.subtracting(records(of: group, model, on: other))
        }
        return uniqueRanges
    }

    /// Whether some of these nodes has each record that their snapshots cover.
    func areComplete(_ processes: [SimulatedProcess], in group: GroupID) -> Bool {
        guard let model = checker.models[group] else { return true }
        let end = processes.compactMap { log(of: group, in: $0) }.map { model.end(after: $0.base) }.max() ?? 0
        let neededRanges = OffsetRanges([min(model.status.firstOffset, end)..<end])
        return processes.reduce(neededRanges) { $0.subtracting(records(of: group, model, on: $1.node)) }.isEmpty
    }

    /// Checks a node that is about to delete all of its files of a stream.
    func willRemove(_ group: GroupID, on node: NodeID) {
        // The other copies may have been lost with most of the disks, after the member had left.
        guard simulation.topology.queue(group: group) != nil, !simulation.plan.disks.losesEntries else { return }
        simulation.coverage.add(.streamRemoval)
        let last = lastCopies(of: group, on: node, among: simulation.nodes)
        if !last.isEmpty { simulation.fail("last copy", "\(node) deletes the only copy of \(last) of \(group)") }
    }

    /// Checks a node that is about to delete a stream's files before an offset.
    func willTrim(_ group: GroupID, before offset: UInt64, on node: NodeID) {
        guard let first = checker.models[group]?.status.firstOffset, offset > first, !simulation.plan.disks.losesEntries
        else { return }
        let last = lastCopies(of: group, on: node, among: simulation.nodes).subtracting(
            OffsetRanges([offset..<UInt64.max]))
        if !last.isEmpty { simulation.fail("last copy", "\(node) trims the only copy of \(last) of \(group)") }
    }
}
