import Glibc

/// The members of a local cluster whose configurations name the same zone.
package struct Zone {
    static let key = "node_tags.az"

    package let name: String
    package let nodes: [ClusterNode]

    /// Returns a closure that kills the running nodes together and waits for their exit. Healing restarts them.
    package func prepareKill() -> () throws(LocalFailure) -> Void {
        let running = nodes.compactMap { node in node.process.map { (node: node, process: $0) } }
        for node in nodes { node.recordKill() }
        return { () throws(LocalFailure) in
            for (node, process) in running { try process.send(SIGKILL, as: "node \(node.number)") }
            for (node, process) in running { Interruption.poll(for: nil) { node.processID != process.id } }
        }
    }
}

extension ClusterNode {
    package var zone: String? { NodeConfiguration.value(Zone.key, in: Files.bytes(configuration) ?? []) }
}

extension Cluster {
    /// Records the number of zones, so that nodes which are added later get one too.
    var zoneCountFile: String { directory + "/zones" }

    /// Assigns zones round-robin. Returns nil if the cluster has no zones.
    func assignedZone(of node: Int) -> String? {
        guard let count = Files.text(zoneCountFile).flatMap({ Int($0.prefix(while: \.isNumber)) }), count > 0 else {
            return nil
        }
        return "zone-\((node - 1) % count + 1)"
    }

    /// Ordered by the lowest node number in each zone.
    package var zones: [Zone] {
        let members = members.map { (node: $0, zone: $0.zone) }
        var seen: Set<String> = []
        return members.compactMap(\.zone).filter { seen.insert($0).inserted }.map { name in
            Zone(name: name, nodes: members.filter { $0.zone == name }.map(\.node))
        }
    }

    /// The zone that an argument names. `2` is short for `zone-2`.
    package func zone(named argument: String) throws(LocalFailure) -> Zone {
        _ = try requireMembers()
        let zones = zones
        guard !zones.isEmpty else {
            throw .failed("the cluster has no zones; assign them with \(Invocation.local("up --zones 3"))")
        }
        guard
            let found = zones.first(where: { $0.name == argument })
                ?? zones.first(where: { $0.name == "zone-\(argument)" })
        else {
            throw .failed("there is no zone '\(argument)'; the cluster has \(zones.map(\.name).joined(separator: " "))")
        }
        return found
    }
}
