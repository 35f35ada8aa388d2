import Gateway
import Primitives
import Topology

/// Distinguishes the frequent changes of `LinkState`s from changes of definitions. On the metadata leader, it removes
/// the states of deleted links.
final class LinkStateSweeper {
    private var definitions: [GlobalParameter] = []
    private var hasParameterChanged = true
    private var needsSweep = true
    private var pendingRemovals = 0

    func noteParameterChange() { hasParameterChanged = true }

    func takeDefinitionChange(in topology: Topology) -> Bool {
        guard hasParameterChanged else { return false }
        hasParameterChanged = false
        needsSweep = true
        let current = topology.parameters.filter { LinkParameter.isReserved($0.name) && !LinkState.isState($0.name) }
        defer { definitions = current }
        return current != definitions
    }

    /// - Parameter plans: the plans for the node's current metadata.
    func sweep(_ plans: @autoclosure () -> [LinkPlan], areNew: Bool, on node: any BrokerNode) {
        needsSweep = needsSweep || areNew
        guard needsSweep, pendingRemovals == 0, node.leader(of: .topology).node == node.nodeID else { return }
        let obsolete = LinkState.obsolete(in: node.topology, plans: plans())
        needsSweep = !obsolete.isEmpty
        pendingRemovals = obsolete.count
        for state in obsolete { state.store(nil, on: node) { [self] _ in pendingRemovals -= 1 } }
    }
}
