/// The state of a cluster's processes and its network faults, read locally without querying any node.
package struct ClusterCondition: Sendable {
    package struct Connection: Sendable {
        /// The nodes' names, in ascending order.
        package let a: String
        package let b: String
        package let isCut: Bool
        /// In milliseconds, for the slower direction. It includes the cluster's latency.
        package let delay: UInt32
    }

    package let nodes: [(node: ClusterNode, state: ClusterNode.State)]
    package let connections: [Connection]

    package init(_ cluster: Cluster) {
        let members = cluster.members
        let relay = RelayControl(cluster)
        let network = RelayNetwork()
        network.base.delay = relay.mode.latency ?? 0
        network.faults = relay.faults.merging(PacketFilter(cluster).faults) { $0.combined(with: $1) }
        nodes = members.map { ($0, $0.state) }
        connections = members.flatMap { a in
            members.filter { $0.number > a.number }.map { b in
                let direction = Direction(from: a.number, to: b.number)
                let (out, back) = (network[direction], network[direction.reversed])
                return Connection(
                    a: a.name, b: b.name, isCut: out.isCut || back.isCut, delay: max(out.delay, back.delay))
            }
        }
    }

    package func changes(since old: ClusterCondition) -> [(text: String, isRepair: Bool)] {
        var changes: [(text: String, isRepair: Bool)] = []
        for (node, state) in nodes {
            let before = old.nodes.first { $0.node.number == node.number }?.state ?? .stopped
            guard state != before else { continue }
            switch state {
            case .running: changes.append(("\(before == .paused ? "Resumed" : "Started") \(node.name)", true))
            case .paused: changes.append(("Paused \(node.name)", false))
            case .stopped, .killed:
                guard before == .running || before == .paused else { continue }
                changes.append(("\(state == .killed ? "Killed" : "Stopped") \(node.name)", false))
            }
        }
        func addChange(_ verb: String, _ link: String, isRepair: Bool, if applies: (Connection, Connection) -> Bool) {
            let changed = connections.filter { new in
                old.connections.contains { $0.a == new.a && $0.b == new.b && applies($0, new) }
            }
            let pairs = changed.map { "\($0.a) \(link) \($0.b)" }.joined(separator: ", ")
            if !changed.isEmpty { changes.append(("\(verb) \(pairs)", isRepair)) }
        }
        addChange("Cut", "from", isRepair: false) { !$0.isCut && $1.isCut }
        addChange("Reconnected", "and", isRepair: true) { $0.isCut && !$1.isCut }
        addChange("Added delay between", "and", isRepair: false) { $0.delay < $1.delay }
        addChange("Removed delay between", "and", isRepair: true) { $0.delay > $1.delay }
        return changes
    }
}
