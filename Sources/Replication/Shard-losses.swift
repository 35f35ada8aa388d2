package import Primitives
import Raft
import Topology

/// What is known of those who are left when a majority is lost.
struct Survivors {
    /// Data directories that are lost for good, as the notes of this node's replicas say, and whose they were.
    var lostStores: [StoreID: NodeID] = [:]
    /// Where the logs of linked nodes end; asked for only after losses.
    var logEnds: [NodeID: [GroupID: LogEnd]] = [:]
    /// Whom groups wait for, as was said last.
    var awaited: [NodeID] = []
}

// Data directories that are lost for good and were a majority: the survivors go on without them (`GroupLosses`), and
// the metadata learn of it, by which all groups let them go as they do with any directory that was replaced.
extension Shard {
    /// Whether a data directory of a node does not count any more and never will, for the metadata or for a replica
    /// here.
    func isRetired(_ store: StoreID, of node: NodeID) -> Bool {
        survivors.lostStores[store] == node || topology.isRetired(store, of: node) && !votesOnMetadata(store)
    }

    /// Whether the metadata's own group may still count on a data directory.
    private func votesOnMetadata(_ store: StoreID) -> Bool {
        guard let metadata = replicas[.topology] else { return false }
        let known = configurations(of: .topology)
        let inForce = known.lastIndex { $0.index <= metadata.raft.commit } ?? 0
        return known.dropFirst(inForce).contains { configuration in
            configuration.descriptor.members.contains { $0.store == store && $0.role == .voter }
        }
    }

    /// Whether groups are to go on without a data directory of a node; it may be welcome back.
    func isReplaced(_ store: StoreID, of node: NodeID) -> Bool {
        topology.isReplaced(store, of: node) || survivors.lostStores[store] == node
    }

    /// Nodes whose data directories are lost for good, which the metadata here do not know yet; sorted.
    var unreportedLosses: [NodeID] {
        Set(survivors.lostStores.filter { self.clusterStore(of: $0.value) == $0.key }.map(\.value)).sorted()
    }

    /// Has the metadata say what is lost for good, once those here are current. Whoever leads them may not have been
    /// told.
    func reportLosses() {
        guard !survivors.lostStores.isEmpty, isMetadataCurrent else { return }
        for node in unreportedLosses {
            guard let store = clusterStore(of: node) else { continue }
            _ = propose(.replaceStore(node, store, by: store.awaited), now: now)
        }
    }

    /// This start goes by an older copy of its data directory, as an operator wants it: whoever was not put back, or
    /// less far, has more, and leads.
    package func startsOnAcceptedCopy() {
        origin.isOnAcceptedCopy = true
        acceptOwnStart()
        // A group that is alone here may have got other members since.
        for group in groups where replicas[group]?.isVolatile == false { copies.late.insert(group) }
    }

    /// Whether a replica is still as old as the accepted copy. Once it has caught up it elects like any other.
    private func isAsAccepted(_ replica: Replica) -> Bool {
        origin.isOnAcceptedCopy && copies.late.contains(replica.group)
    }

    /// All that are left have to be heard first. A queue waits besides for current metadata that know of the losses:
    /// they may have let this node go, and then its copy must not go on by itself.
    func mayGoOnAfterLosses(_ replica: Replica) -> Bool {
        guard !replica.losses.isEmpty || isAsAccepted(replica) else { return true }
        guard knowsAllSurvivors(replica) else { return false }
        guard replica.group != .topology else { return true }
        return isMetadataCurrent && replica.losses.allSatisfy { clusterStore(of: $0.node) != $0.store }
    }
}

/// Where a node's log of a group ends.
package struct LogEnd: Hashable, Comparable {
    var term: Term
    var index: LogIndex
    /// The node could lead the group by this log.
    var mayLead: Bool

    /// What an election goes by.
    package static func < (a: LogEnd, b: LogEnd) -> Bool { (a.term, a.index) < (b.term, b.index) }
}

// Before a group goes on without a majority, all that are left are heard: each knows only the members that its own log
// names, and one that lags could elect itself and cut off what another survivor has.
extension Shard {
    /// Whether a node's data directory is lost for good. A node that has another since is there, and may know more.
    private func isLost(_ peer: NodeID, for replica: Replica) -> Bool {
        // A queue waits for the metadata, which know each node's directory. These go by their own members.
        guard replica.group == .topology else {
            if survivors.lostStores[.whole(of: peer)] == peer { return true }
            guard let store = clusterStore(of: peer), !store.isAwaited else {
                return survivors.lostStores.values.contains(peer)
            }
            return survivors.lostStores[store] == peer
        }
        let losses = replica.losses.filter { $0.node == peer }.map(\.store)
        guard !losses.isEmpty, !losses.contains(.whole(of: peer)) else { return !losses.isEmpty }
        return replica.descriptor.member(peer).map { losses.contains($0.store) } ?? true
    }

    /// Nodes that are not lost for good and whose logs were not heard since this node is to go on without a majority.
    func unheardSurvivors(of replica: Replica) -> [NodeID] {
        let others = Set(peerNodes + clusterMembers + replica.descriptor.members.map(\.node))
        return others.filter { peer in
            guard peer != node, !isLost(peer, for: replica) else { return false }
            // An older release cannot say it; that it is there has to do.
            if let level = peers[peer]?.featureLevel, level < ClusterFeature.returningStores.level {
                return !(peers[peer]?.isLinked ?? false)
            }
            return survivors.logEnds[peer] == nil
        }.sorted()
    }

    /// Whether the replica goes on by losses that an operator named, and its group still has the lost members.
    func hasOpenLosses(_ replica: Replica) -> Bool {
        replica.descriptor.members.contains { member in
            replica.losses.contains { $0.node == member.node && $0.store == member.store }
        }
    }

    /// Whether everybody who is left was heard, and none of them could lead by a longer log.
    func knowsAllSurvivors(_ replica: Replica) -> Bool {
        guard hasOpenLosses(replica) || isAsAccepted(replica) else { return true }
        let unheard = unheardSurvivors(of: replica)
        guard unheard.isEmpty else {
            if survivors.awaited != unheard { output.events.append(.awaitsSurvivors(unheard)) }
            survivors.awaited = unheard
            return false
        }
        let own = LogEnd(term: replica.raft.lastTerm, index: replica.raft.lastIndex, mayLead: true)
        return survivors.logEnds.values.allSatisfy { ends in
            ends[replica.group].map { !$0.mayLead || $0 <= own } ?? true
        }
    }

    /// A node is linked: one that goes on after losses asks how far its logs go.
    func askLogEnds(of peer: NodeID) {
        guard !survivors.lostStores.isEmpty || origin.isOnAcceptedCopy,
            peers[peer]?.featureLevel ?? .first >= ClusterFeature.returningStores.level
        else { return }
        peers.outboxes[peer]?.outbox.append(.logInquiry, group: .topology) { _ in }
    }

    /// u64 group, u64 term, u64 index, u8 1 when this node could lead, for each group.
    func tellLogEnds(to peer: NodeID) {
        let known = allReplicas.filter { !$0.isVolatile }
        peers.outboxes[peer]?.outbox.append(.logEnds, group: .topology, sizeHint: 25 * known.count) { writer in
            for replica in known {
                writer.write(replica.group.rawValue)
                writer.write(replica.raft.lastTerm.rawValue)
                writer.write(replica.raft.lastIndex.rawValue)
                writer.write(UInt8(replica.raft.canCampaign ? 1 : 0))
            }
        }
    }

    func received(logEnds content: Bytes, from peer: NodeID) throws(DecodingFailure) {
        survivors.logEnds[peer] = try LogEnd.decode(content)
    }
}

extension LogEnd {
    package static func decode(_ content: Bytes) throws(DecodingFailure) -> [GroupID: LogEnd] {
        try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            var ends: [GroupID: LogEnd] = [:]
            while !reader.isAtEnd {
                let group = GroupID(try reader.read())
                ends[group] = LogEnd(
                    term: Term(try reader.read()), index: LogIndex(try reader.read()),
                    mayLead: try reader.read(UInt8.self) == 1)
            }
            return ends
        }
    }
}
