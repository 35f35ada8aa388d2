import LogStore
import Primitives
import Raft
import Topology

// The configurations in a group's log.
extension Shard {
    /// Decodes the configuration entries in `entries`, which were validated on arrival.
    static func configurations(in entries: [Entry]) -> [(index: LogIndex, descriptor: GroupDescriptor)] {
        entries.compactMap { entry in
            guard entry.header.kind == .configuration, let descriptor = try? GroupDescriptor(decoding: entry.headers)
            else { return nil }
            return (entry.index, descriptor)
        }
    }

    /// Records the configurations that are new to the log, before their entries are written.
    func recordConfigurations(in entries: [Entry], _ range: ClosedRange<LogIndex>, _ replica: Replica) {
        for (index, descriptor) in Shard.configurations(in: entries) where range.contains(index) {
            replica.descriptors[index] = descriptor
            replica.needsMetadataWrite = true
        }
    }

    /// Adopts the configuration that the Raft core now uses.
    func configurationChanged(_ replica: Replica) {
        let previousPeers = replica.peers
        replica.adoptConfiguration()
        peers.noteMembers(of: replica)
        if replica.knownLeader == node {
            for peer in previousPeers where !replica.peers.contains(peer) { leaders.toggleFollower(replica, peer) }
            for peer in replica.peers where !previousPeers.contains(peer) { leaders.toggleFollower(replica, peer) }
        }
        for peer in previousPeers where replica.descriptor.member(peer) == nil {
            replica.leadership?.waitingAppends[peer] = nil
            replica.readBuffers[.follower(peer)] = nil
            replica.followers.unansweredSince[peer] = nil
        }
        if replica.group == .topology { haveMembersChanged = true }
        output.events.append(.membersChanged(replica.group, replica.configurationIndex))
        if replica.isLeader {
            note(.membersChanged(replica.group, replica.descriptor.members.map(\.node)), of: replica)
        }
        readiness.configurationChanged(replica)
    }

    /// Appends a configuration entry, unless the Raft core refuses the change.
    func proposeConfiguration(_ replica: Replica, to next: GroupDescriptor) {
        invariant(!replica.isVolatile, "a volatile group keeps its only member")
        let wasIdle = !replica.raft.hasUncommitted
        ready.removeAll()
        guard let index = replica.proposeConfiguration(next, into: &ready) else { return }
        if wasIdle { replica.leadership?.lastProgress = now }
        invariant(index == replica.tail.end, "a configuration entry directly follows the cached log")
        let entry = next.encoded().withUnsafeBytes { headers in
            Entry(
                kind: .configuration, group: replica.group, index: index, term: replica.raft.term,
                timestamp: clock.time(of: replica, now: now), headers: headers,
                bodies: UnsafeRawBufferPointer(start: nil, count: 0))
        }
        perform(replica, incoming: [entry])
    }

    func writeReplicaMetadata(_ replica: Replica) {
        replica.needsMetadataWrite = false
        var metadata = ReplicaMetadata(replica.unverified)
        metadata.losses = replica.losses
        if replica.group == .topology {
            metadata.startHistories = startHistories.recordable
            (metadata.epoch, metadata.awaitsEpoch) = (epoch, trust.awaitsEpoch)
        }
        for (index, descriptor) in replica.descriptors.sorted(by: { $0.key < $1.key }) where index > .zero {
            metadata.configurations.append(
                ReplicaMetadata.Configuration(
                    index: index, term: replica.raft.term(at: index) ?? .zero, descriptor: descriptor))
        }
        metadata.installation = replica.reception.pendingInstallation(initialDescriptor: replica.initialDescriptor)
        output.records.append(.configuration(group: replica.group, metadata.encoded()))
    }
}
