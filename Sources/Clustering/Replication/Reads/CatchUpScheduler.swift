import Primitives
import Raft

/// Lets the groups take turns sending stored data to peers that are catching up, within each peer's `CatchUpWindow`.
final class CatchUpScheduler {
    private unowned let shard: ShardContext
    private let sender: SnapshotSender
    private let loader: EntryLoader
    private var windows = NodeMap<CatchUpWindow>()
    /// Whether some group may be waiting to send stored data to a peer.
    private var hasWaiting = false

    init(_ shard: ShardContext, sender: SnapshotSender, loader: EntryLoader) {
        (self.shard, self.sender, self.loader) = (shard, sender, loader)
    }

    func peerAdded(_ peer: NodeID) { windows[peer] = CatchUpWindow() }

    func peerRemoved(_ peer: NodeID) { windows[peer] = nil }

    func peerLinkDown(_ peer: NodeID) { windows[peer]?.reset() }

    /// Frees the flow-control credit of a group's data for a peer, because the data could not be read.
    func release(_ group: GroupID, of peer: NodeID) { windows[peer]?.release(group) }

    /// Queues a group to send a lagging follower its log from `index` on. Data already in flight from that index on
    /// stops counting against the flow-control window, because it will be sent again.
    func enqueue(_ replica: Replica, of follower: NodeID, from index: LogIndex) {
        invariant(replica.isLeader, "only a leader sends stored data to a follower")
        guard replica.readBuffers[.follower(follower)]?.reading == nil || index == .zero else { return }
        windows[follower]?.release(replica.group, from: index)
        windows[follower]?.enqueue(replica.group, isUrgent: replica.group == .topology)
        hasWaiting = true
    }

    /// Lets waiting groups send stored data, as far as each peer link and flow-control window allow.
    func serveWaiting() {
        guard hasWaiting else { return }
        hasWaiting = false
        for peer in shard.peerNodes {
            guard let window = windows[peer] else { continue }
            if shard.peers[peer]?.isBackedUp == false { serve(window, of: peer) }
            if window.hasWaiting { hasWaiting = true }
        }
    }

    private func serve(_ window: CatchUpWindow, of peer: NodeID) {
        func isAcknowledged(_ batch: CatchUpWindow.Batch) -> Bool {
            guard let replica = shard.replicas[batch.group], replica.isLeader else { return true }
            return replica.match(of: peer) >= batch.through
        }
        while let group = window.nextGroup(
            limit: shard.configuration.catchUpLimit, now: shard.now, isAcknowledged: isAcknowledged)
        {
            guard let replica = shard.replicas[group], let leadership = replica.leadership else { continue }
            if let (through, bytes) = sender.sendRequestedPart(replica, to: peer) {
                window.add(group, through: through, bytes: bytes, now: shard.now)
            }
            if let outgoing = leadership.waitingAppends[peer]?.first,
                let (through, bytes) = loader.read(
                    replica, from: outgoing.append.prevIndex.next, for: .follower(peer))
            {
                window.add(group, through: through, bytes: bytes, now: shard.now)
            }
        }
    }
}
