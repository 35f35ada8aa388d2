import LogStore
import Primitives
import Raft

struct SnapshotTransmission {
    private var storage = BoxedOptional<OutgoingSnapshot>()
    fileprivate var snapshot: OutgoingSnapshot? {
        get { storage.value }
        _modify { yield &storage.value }
    }

    /// Lets the follower request its last snapshot part again, because the part may have been lost with the peer link.
    mutating func peerLinkLost(to node: NodeID) { snapshot?.partLost(node) }
}

/// Sends a leader's snapshot to followers whose next entry is no longer in its log.
///
/// The leader offers the snapshot, and each follower requests one part at a time: first the still-needed entries, then
/// the state.
final class SnapshotSender {
    /// The maximum size of a snapshot part in bytes, unless a single entry is larger.
    private static let partSize = 1 << 20

    private unowned let shard: ShardContext
    private let jobs: SnapshotJobs
    private let loader: EntryLoader

    init(_ shard: ShardContext, jobs: SnapshotJobs, loader: EntryLoader) {
        (self.shard, self.jobs, self.loader) = (shard, jobs, loader)
    }

    /// Offers a snapshot to a follower. A new leader does so before it has committed anything, because it may need that
    /// follower to commit.
    func offer(_ replica: Replica, to node: NodeID) {
        guard replica.isLeader, shard.replicatesTo(node, replica) else { return }
        if !replica.isSendingSnapshot(at: shard.now) {
            // The snapshot is taken at the applied index, which must be durable and not before the start of the log.
            guard replica.applied < replica.locations.end, replica.applied >= replica.locations.base,
                let term = replica.raft.term(at: replica.applied), let state = replica.machine?.state
            else { return }
            invariant(replica.applied <= replica.applicableIndex, "a leader offers only committed state")
            let name = SnapshotID(index: replica.applied, term: term)
            replica.leadership?.transmission.snapshot = OutgoingSnapshot(
                name: name, live: state.liveIndices, configuration: offeredConfiguration(of: replica, at: name.index),
                lastProgress: shard.now)
            jobs.encode(state, of: replica) { [unowned self] in stateEncoded($0, name, $1) }
        }
        guard let outgoing = replica.leadership?.transmission.snapshot else { return }
        guard let state = outgoing.state else {
            replica.leadership?.transmission.snapshot?.waiting.insert(node)
            return
        }
        let offer = SnapshotOffer(
            name: outgoing.name, leaderTerm: replica.raft.term, byteCount: state.count, live: outgoing.live,
            configuration: outgoing.configuration)
        send(.offer(offer), to: node, of: replica, sizeHint: 64 + 8 * offer.live.count)
    }

    /// Returns the configuration at a snapshot's index; nil if it is the group's initial configuration.
    private func offeredConfiguration(of replica: Replica, at index: LogIndex) -> GroupConfiguration? {
        let indexed = replica.raft.configuration(at: index)
        guard indexed.index > .zero, let descriptor = replica.descriptors[indexed.index] else { return nil }
        return GroupConfiguration(index: indexed.index, descriptor: descriptor)
    }

    private func stateEncoded(_ replica: Replica, _ name: SnapshotID, _ state: Bytes?) {
        guard let outgoing = replica.leadership?.transmission.snapshot, outgoing.name == name, outgoing.state == nil
        else { return }
        guard let state else {
            replica.leadership?.transmission.snapshot = nil
            shard.output.events.append(.snapshotTooLarge(replica.group))
            return
        }
        replica.leadership?.transmission.snapshot?.state = state
        replica.leadership?.transmission.snapshot?.lastProgress = shard.now
        for node in replica.peers where outgoing.waiting.contains(node) { offer(replica, to: node) }
    }

    /// Records a follower's request for a part of the snapshot. Returns whether it now waits for `CatchUpScheduler`.
    func partRequested(_ replica: Replica, _ name: SnapshotID, after: LogIndex, offset: Int, to node: NodeID) -> Bool {
        guard replica.isLeader, replica.isSendingSnapshot(at: shard.now),
            let outgoing = replica.leadership?.transmission.snapshot,
            outgoing.name == name, outgoing.state != nil
        else { return false }
        replica.leadership?.transmission.snapshot?.asked(by: node, after: after, offset: offset, now: shard.now)
        replica.followers.unansweredSince[node] = nil
        shard.activate(replica)
        let position = OutgoingSnapshot.PartStart(after: after, offset: offset)
        guard outgoing.reading[node] == nil, !outgoing.wasJustSent(position, to: node, now: shard.now) else {
            return false
        }
        replica.leadership?.transmission.snapshot?.requested[node] = position
        return true
    }

    /// Reads or sends the part that a follower has requested, if there is one.
    ///
    /// - Returns: the snapshot's index and the size of the part.
    func sendRequestedPart(_ replica: Replica, to node: NodeID) -> (through: LogIndex, bytes: Int)? {
        guard let position = replica.leadership?.transmission.snapshot?.requested.removeValue(forKey: node),
            let outgoing = replica.leadership?.transmission.snapshot, let state = outgoing.state
        else { return nil }
        let name = outgoing.name
        invariant(outgoing.reading[node] == nil, "each follower has at most one snapshot part being read")
        let locations = livePart(of: outgoing, in: replica, after: position.after)
        guard locations.isEmpty else {
            let id = loader.request(
                locations, of: replica.group, for: .snapshot(to: node, after: position.after))
            replica.leadership?.transmission.snapshot?.reading[node] = id
            replica.leadership?.transmission.snapshot?.noteSent(position, to: node, now: shard.now)
            return (name.index, locations.byteCount)
        }
        replica.leadership?.transmission.snapshot?.noteSent(position, to: node, now: shard.now)
        guard position.after >= name.index else {
            send(.entries(name, after: position.after, through: name.index, []), to: node, of: replica)
            return nil
        }
        guard position.offset < state.count else { return nil }
        let chunk = state[position.offset..<min(position.offset + Self.partSize, state.count)]
        send(.chunk(name, offset: position.offset, chunk), to: node, of: replica, sizeHint: chunk.count + 64)
        return (name.index, chunk.count)
    }

    /// Returns the next log entries that the snapshot refers to, as many as fit into one message.
    private func livePart(of outgoing: OutgoingSnapshot, in replica: Replica, after: LogIndex) -> [EntryLocation] {
        var locations: [EntryLocation] = []
        var size = 0
        for range in outgoing.live where range.upperBound > after {
            var index = max(range.lowerBound, after.next)
            while index <= range.upperBound, let location = replica.locations.first(from: index),
                location.index <= range.upperBound
            {
                index = location.index.next
                guard locations.isEmpty || size + Int(location.length) <= Self.partSize else { return locations }
                locations.append(location)
                size += Int(location.length)
            }
        }
        return locations
    }

    /// Ends the read of a part, and returns its snapshot; nil if the part is no longer wanted.
    func endRead(_ id: UInt64, _ replica: Replica, for node: NodeID) -> SnapshotID? {
        guard replica.isLeader, let outgoing = replica.leadership?.transmission.snapshot, outgoing.reading[node] == id
        else { return nil }
        replica.leadership?.transmission.snapshot?.reading[node] = nil
        return outgoing.name
    }

    /// If only the outgoing snapshot still needs a damaged entry, no member may have a copy to repair it from. Offers a
    /// snapshot of the current state instead.
    func avoidDamagedEntry(at index: LogIndex, _ replica: Replica, for node: NodeID) {
        guard replica.isLeader && !replica.refersTo(index) else { return }
        replica.leadership?.transmission.snapshot = nil
        offer(replica, to: node)
    }

    /// Returns false if the part is empty, because its read has failed. The follower then requests it again.
    func sendPart(_ entries: [Entry], of name: SnapshotID, after: LogIndex, _ replica: Replica, to node: NodeID) -> Bool
    {
        guard let last = entries.last else {
            replica.leadership?.transmission.snapshot?.partLost(node)
            return false
        }
        send(
            .entries(name, after: after, through: last.index, entries), to: node, of: replica,
            sizeHint: entries.reduce(64) { $0 + $1.bytes.count })
        return true
    }

    private func send(_ message: SnapshotMessage, to node: NodeID, of replica: Replica, sizeHint: Int = 64) {
        shard.peers.send(.snapshot, group: replica.group, to: node, sizeHint: sizeHint) {
            message.encode(into: &$0)
        }
    }
}

extension Replica {
    /// Whether a snapshot transfer is under way. Abandons one that has timed out.
    func isSendingSnapshot(at now: Instant) -> Bool {
        guard let outgoing = leadership?.transmission.snapshot else { return false }
        // The snapshot transfer's timeout applies only while the leader is waiting for the followers.
        if outgoing.state == nil || !outgoing.requested.isEmpty { return true }
        if now - outgoing.lastProgress < OutgoingSnapshot.timeout { return true }
        leadership?.transmission.snapshot = nil
        return false
    }
}
