import Primitives
import Raft

// A leader's appends: attaching their entries, and holding them back while the peer link or the follower is busy.
extension Shard {
    /// Sends an append with its entries, or after they have been read from disk. Appends to one follower stay in order.
    func send(_ order: OutgoingAppend, of replica: Replica) {
        // A member is a node with a specific data directory. Do not replicate to a node that runs on an unexpected one.
        guard follows(order.to, replica) else { return }
        guard replica.leadership?.waitingAppends[order.to]?.isEmpty ?? true else {
            replica.leadership?.waitingAppends[order.to]?.append(order)
            return
        }
        guard let rest = sendAvailable(order, of: replica) else { return }
        var waiting = Ring<OutgoingAppend>()
        waiting.append(rest)
        replica.leadership?.waitingAppends[order.to] = waiting
        postpone(with: rest, of: replica)
    }

    /// No further entries are added to a message once it holds this many bytes.
    private static let appendLimit = 1 << 20

    /// Sends an append's cached entries, in messages of bounded size. Returns the rest of the append if an entry must
    /// be read from disk, the peer link is congested, or this tick's byte limit is reached.
    private func sendAvailable(_ order: OutgoingAppend, of replica: Replica) -> OutgoingAppend? {
        var rest = order.append
        while true {
            if rest.count > 0 && isFull(order.to, for: rest, of: replica) {
                return OutgoingAppend(to: order.to, append: rest)
            }
            var entries: [Entry] = []
            var size = 0
            var index = rest.prevIndex.next
            while index <= rest.lastIndex, size < Shard.appendLimit {
                guard let entry = replica.entry(at: index, for: .follower(order.to)) else { break }
                entries.append(entry)
                size += entry.bytes.count
                index = index.next
            }
            if entries.isEmpty && rest.count > 0 { return OutgoingAppend(to: order.to, append: rest) }
            guard entries.count < Int(rest.count) else {
                write(rest, entries, size, of: replica, to: order.to)
                return nil
            }
            let parts = rest.split(after: UInt64(entries.count))
            write(parts.first, entries, size, of: replica, to: order.to)
            rest = parts.rest
        }
    }

    private func write(_ append: Append, _ entries: [Entry], _ size: Int, of replica: Replica, to node: NodeID) {
        peers.outboxes[node]?.outbox.append(.raft, group: replica.group, sizeHint: size + 64) {
            RaftMessage.append(append).encode(into: &$0)
            for entry in entries { $0.write(entry.bytes) }
        }
    }

    /// Resumes the appends to a follower that waited for a disk read, the peer link or a new tick.
    func sendWaitingAppends(_ replica: Replica, to node: NodeID) {
        while let order = replica.leadership?.waitingAppends[node]?.first {
            replica.leadership?.waitingAppends[node]?.popFirst()
            guard let rest = sendAvailable(order, of: replica) else { continue }
            replica.leadership?.waitingAppends[node]?.prepend(rest)
            postpone(with: rest, of: replica)
            return
        }
    }

    /// Whether the peer link is congested, or this tick's byte limit for the peer is reached.
    ///
    /// While the other members are up, no client waits for the committed entries that a returning node lacks. They go
    /// in small steps, which keeps the ticks short. That ends, or a heavy load could keep the node from catching up.
    private func isFull(_ node: NodeID, for append: Append, of replica: Replica) -> Bool {
        let isPaced =
            append.prevIndex < replica.raft.commit && now - (peers[node]?.upSince ?? .zero) < .seconds(30)
            && replica.group != .topology && replica.peers.allSatisfy(isUp)
        let limit = min(configuration.tickBytesLimit, isPaced ? Shard.appendLimit / 4 : .max)
        return peers[node]?.isBackedUp ?? false || peers.outboxes[node]?.outbox.byteCount ?? 0 >= limit
    }

    /// Queues an unsent append for a disk read of its entries, or for a later tick if the peer link is congested.
    private func postpone(with rest: OutgoingAppend, of replica: Replica) {
        guard isFull(rest.to, for: rest.append, of: replica) else {
            return catchUps.enqueue(replica, of: rest.to, from: rest.append.prevIndex.next)
        }
        // Every tick goes through the list, so it must not collect all groups of a lost node. A new link resends.
        if idle.isEnabled && !isLinked(rest.to) { return }
        pendingWork.postponedAppends.append((replica.group, rest.to))
    }

    /// Resumes the appends that waited for the peer link or a new tick.
    func sendPostponedAppends() {
        guard !pendingWork.postponedAppends.isEmpty else { return }
        let due = pendingWork.postponedAppends
        pendingWork.postponedAppends = []
        for (group, node) in due {
            if peers[node]?.isBackedUp ?? false {
                pendingWork.postponedAppends.append((group, node))
            } else if let replica = replicas[group] {
                sendWaitingAppends(replica, to: node)
            }
        }
    }

    /// Reserves every second tick for a peer's postponed appends. Forwarded client commands are sent first in a tick,
    /// so they could otherwise use up the peer's byte limit every time.
    func alternateWithCommands() {
        for peer in peerNodes {
            guard let state = peers[peer], !state.isBackedUp else { continue }
            let isNext = !state.isAppendsTurn && pendingWork.postponedAppends.contains { $0.to == peer }
            // Assign only on a change, because writing the peer's state costs more than reading it.
            if isNext != state.isAppendsTurn { peers[peer]?.isAppendsTurn = isNext }
        }
    }

    /// Resends from the follower's last acknowledged entry, and discards the appends that were queued for it.
    func retransmit(_ replica: Replica, to node: NodeID) {
        replica.leadership?.waitingAppends[node] = nil
        replica.followers.backoff[node] = nil
        step(replica) { $0.retransmit(node, into: &$1) }
    }
}
