package import Primitives
package import Topology

/// Which node runs which links. The metadata leader maintains it.
///
/// Links are hashed into a fixed number of slots, so that a failover is one small change however many links there are.
/// A slot stays with its node for as long as that node is up and not drained.
package struct LinkPlacement: Equatable, Sendable {
    package struct Runner: Equatable, Sendable {
        package var node: NodeID
        package var incarnation: Incarnation
        /// Higher than the epoch of every earlier runner of the slot, whose messages the target queues then refuse.
        package var epoch: UInt64
    }

    private static let slotCount: UInt64 = 256

    private var runners: [Int: Runner] = [:]
    /// The drained processes, which accept no clients, so that the local ends of links could not connect there.
    private var drainedProcesses: [NodeID: Incarnation] = [:]

    package init() {}

    package init(in topology: Topology) {
        guard case .list(let entries)? = topology.parameter(LinkParameter.placementKey)?.value else { return }
        for case .list(let entry) in entries where entry.count == 2 {
            guard case (.int(let node), .int(let incarnation)) = (entry[0], entry[1]) else { continue }
            drainedProcesses[NodeID(UInt16(clamping: node))] = Incarnation(UInt32(clamping: incarnation))
        }
        for case .list(let entry) in entries where entry.count == 4 {
            guard
                case (.int(let slot), .int(let node), .int(let incarnation), .int(let epoch)) = (
                    entry[0], entry[1], entry[2], entry[3]
                )
            else { continue }
            runners[Int(slot)] = Runner(
                node: NodeID(UInt16(clamping: node)), incarnation: Incarnation(UInt32(clamping: incarnation)),
                epoch: UInt64(clamping: epoch))
        }
    }

    /// The command that stores the placement, unless the stored placement has changed since `topology`.
    func command(replacing topology: Topology) -> TopologyCommand {
        var entries = runners.sorted { $0.key < $1.key }.map { slot, runner in
            let numbers = [
                UInt64(slot), UInt64(runner.node.rawValue), UInt64(runner.incarnation.rawValue), runner.epoch,
            ]
            return TopologyValue.list(numbers.map { .int(Int64(clamping: $0)) })
        }
        for (node, incarnation) in drainedProcesses.sorted(by: { $0.key < $1.key }) {
            entries.append(.list([.int(Int64(node.rawValue)), .int(Int64(incarnation.rawValue))]))
        }
        let key = LinkParameter.placementKey
        return .ifUnchanged(
            .parameter(name: key, topology.parameter(key)?.value), .setParameter(name: key, .list(entries)))
    }

    package static func slot(of id: LinkID) -> Int {
        let name = Bytes([id.kind.rawValue, id.vhost, id.name, id.upstream].joined(separator: "\0"))
        return Int(name.withUnsafeBytes { StableHash.hash($0) } % slotCount)
    }

    package subscript(slot: Int) -> Runner? { runners[slot] }

    package func isDrained(_ node: NodeID, _ incarnation: Incarnation) -> Bool { drainedProcesses[node] == incarnation }

    package mutating func setDrained(_ isDrained: Bool, _ node: NodeID, _ incarnation: Incarnation) {
        drainedProcesses[node] = isDrained ? incarnation : nil
    }

    /// Gives each of the slots that has no live runner to a node that is up and not drained.
    ///
    /// - Parameters:
    ///   - slots: the slots that have links, ascending.
    ///   - nodes: the nodes that are up, ascending.
    ///   - preferred: the best node for a slot, if there is one. Otherwise the node with the fewest slots gets it.
    ///   - now: the lowest new epoch. Epochs then also grow in a cluster that was restored from a backup.
    package mutating func assign(
        _ slots: [Int], to nodes: [(id: NodeID, incarnation: Incarnation)], now: WallTime, preferred: (Int) -> NodeID?
    ) {
        let nodes = nodes.filter { !isDrained($0.id, $0.incarnation) }
        var loads = nodes.map { _ in 0 }
        var unassignedSlots: [Int] = []
        for slot in slots {
            let runner = runners[slot]
            if let index = nodes.firstIndex(where: { $0.id == runner?.node && $0.incarnation == runner?.incarnation }) {
                loads[index] += 1
            } else {
                unassignedSlots.append(slot)
            }
        }
        for slot in unassignedSlots {
            let preferredNode = preferred(slot)
            guard
                let index = nodes.firstIndex(where: { $0.id == preferredNode })
                    ?? loads.indices.min(by: { loads[$0] < loads[$1] })
            else { return }
            loads[index] += 1
            let epoch = max((runners[slot]?.epoch ?? 0) + 1, now.milliseconds)
            runners[slot] = Runner(node: nodes[index].id, incarnation: nodes[index].incarnation, epoch: epoch)
        }
    }
}
