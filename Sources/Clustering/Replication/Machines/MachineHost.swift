package import Primitives
import Raft
package import Topology

/// A `MachineService`'s interface to its shard. It is valid as long as the shard exists.
package final class MachineHost {
    private unowned let shard: Shard
    package let node: NodeID

    init(_ shard: Shard) {
        self.shard = shard
        node = shard.node
    }

    package var configuration: ShardConfiguration { shard.configuration }
    /// The time of the input that the shard is handling.
    package var now: Instant { shard.now }

    /// Begins an input that a service receives from outside the shard.
    package func advance(to now: Instant) { shard.advance(to: now) }

    /// Returns a request ID that is unique in this process.
    package func nextRequestID() -> UInt64 { shard.nextRequestID() }

    package var workers: WorkerShards { shard.workers }

    package var hasDiskAlarm: Bool { shard.snapshotTaker.budget.hasDiskAlarm }

    /// Asks the node log to free a preallocated segment temporarily, so that a stream has space to compact its files.
    package func borrowSegment() { shard.output.events.append(.segmentWanted) }

    // MARK: Metadata

    package var topology: Topology { shard.topology }
    package var isMetadataCurrent: Bool { shard.isMetadataCurrent }

    /// Proposes a change of the metadata. The proposal may be lost.
    package func propose(_ command: TopologyCommand, mayDefer: Bool = false) {
        shard.metadataProposer.propose(command, mayDefer: mayDefer)
    }

    // MARK: Groups

    package func firstGroup(from group: GroupID) -> GroupID? {
        let position = shard.position(of: group)
        return position < shard.groups.count ? shard.groups[position] : nil
    }

    package func hosts(_ group: GroupID) -> Bool { shard.hosts(group) }

    package func hasReplica(of group: GroupID) -> Bool { shard.replicas[group] != nil }

    /// Returns the leader to which a request for the group should be redirected, as far as this node has been told.
    package func leaderHint(for group: GroupID) -> (node: NodeID?, term: Term) {
        if let replica = shard.replicas[group] { return (replica.knownLeader, replica.raft.term) }
        let announced = shard.leaders.announcedLeader(of: group)
        return (announced?.node, announced?.term ?? .zero)
    }

    package func expediteElection(of group: GroupID) { shard.campaigns.expedite(group) }

    package func progress(of group: GroupID) -> GroupProgress? { shard.progress(of: group) }

    /// The other members of a group; empty if this shard has no replica of it.
    package func peers(in group: GroupID) -> [NodeID] { shard.replicas[group]?.peers ?? [] }

    package func report(_ text: String, about group: GroupID, isFault: Bool) {
        shard.output.events.append(.machineReport(group, text, isFault: isFault))
    }

    // MARK: Peers

    package var peerNodes: [NodeID] { shard.peerNodes }

    /// Whether the failure detector considers a node up; true for this node.
    package func isUp(_ other: NodeID) -> Bool { shard.isUp(other) }

    package func isBackedUp(_ peer: NodeID) -> Bool { shard.peers[peer]?.isBackedUp ?? false }

    package var ownIncarnation: Incarnation { shard.incarnation }

    package func incarnation(of other: NodeID) -> Incarnation? {
        other == node ? shard.incarnation : shard.peers[other]?.heardProcess
    }

    /// When a peer became unreachable; nil while it is up.
    package func downSince(_ peer: NodeID) -> Instant? { shard.peers[peer].flatMap { $0.isUp ? nil : $0.lostAt } }

    package func hasEnded(_ peer: NodeID) -> Bool { shard.hasEnded(peer) }

    /// Sends a payload to the client-facing layer of an event loop on any node. It is lost if the peer link fails.
    package func sendToGateway(of receiver: NodeID, loop: UInt16, _ payload: Bytes) {
        guard receiver == node else { return shard.sendToGateway(of: receiver, loop: loop, payload) }
        shard.output.gatewayMessages.append((node, loop, payload))
    }

    /// Sends a message to the same service on a peer. The message is lost if the peer link fails.
    package func send(
        _ kind: PeerMessageKind, group: GroupID, to peer: NodeID, sizeHint: Int, _ content: (inout ByteWriter) -> Void
    ) {
        shard.peers.send(kind, group: group, to: peer, sizeHint: sizeHint, content)
    }
}
