import HashTreeCollections
package import Primitives

/// The replicated groups that would lose their majority if one zone failed.
package struct ZoneExposure: Sendable {
    package var count = 0
    /// The oldest of these groups, sorted by ID.
    package var examples: [QueueRecord] = []
}

extension Topology {
    /// The node's `node_tags.az`. A node without a zone is assumed to fail independently of all others.
    package func zone(of node: NodeID) -> String? { box.state.zones[node] }

    package var zonesByNode: [NodeID: String] { box.state.zones }

    /// The zones that have a node, sorted.
    package var zones: [String] { Set(box.state.zones.values).sorted() }

    /// The number of replicated groups that have the node as a member. Replicas that are leaving do not count.
    package func replicaCount(on node: NodeID) -> Int { box.state.placements.replicaCounts[node] ?? 0 }

    /// The zones whose loss leaves these members no majority, sorted. Empty if the cluster has fewer than two zones.
    package func criticalZones(of members: [NodeID]) -> [String] {
        guard hasSeveralZones else { return [] }
        let memberZones = members.compactMap { zone(of: $0) }
        let tolerated = members.count - majority(of: members.count)
        return Set(memberZones.filter { zone in memberZones.count { $0 == zone } > tolerated }).sorted()
    }

    /// Counts the groups that have a critical zone, in some virtual hosts or in all. It visits each distinct list of
    /// members once, and no group that is well spread.
    package func zoneExposure(examples limit: Int, vhosts: Set<Bytes>? = nil) -> ZoneExposure {
        guard hasSeveralZones else { return ZoneExposure() }
        var count = 0
        var oldestIDs: [UInt64] = []
        for (members, ids) in box.state.placements.groups where !criticalZones(of: members).isEmpty {
            for id in ids {
                if let vhosts, let queue = box.state.queue(id: id), !vhosts.contains(Bytes(queue.vhost)) { continue }
                count += 1
                guard oldestIDs.count < limit || id < oldestIDs.last ?? 0 else { continue }
                oldestIDs.insert(id, at: oldestIDs.count { $0 < id })
                if oldestIDs.count > limit { oldestIDs.removeLast() }
            }
        }
        return ZoneExposure(count: count, examples: oldestIDs.compactMap { box.state.queue(id: $0) })
    }

    private var hasSeveralZones: Bool {
        let first = box.state.zones.values.first
        return box.state.zones.values.contains { $0 != first }
    }
}

extension TopologyState {
    mutating func setZone(of node: NodeID, _ zone: String?, _ changes: inout [TopologyChange]) -> TopologyOutcome {
        guard isMember(node) else { return .stale }
        guard zone != "" else { return .invalid("empty zone name") }
        guard zones[node] != zone else { return .done }
        zones[node] = zone
        changes.append(.zoneChanged(node))
        return .done
    }

    func encodeZones(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(zones.count))
        for (node, zone) in zones.sorted(by: { $0.key < $1.key }) {
            writer.write(node.rawValue)
            writer.writeLengthPrefixed(zone)
        }
    }

    mutating func decodeZones(_ reader: inout ByteReader) throws(DecodingFailure) {
        for _ in 0..<(try reader.readCount(limit: .max)) {
            let node = NodeID(try reader.read())
            let zone = try reader.readText()
            guard !zone.isEmpty, zones.updateValue(zone, forKey: node) == nil else { throw .invalid("zone") }
        }
        guard rules.hasZones else { throw .invalid("zones") }
    }
}
