import Primitives
import Raft

// A leader's appends: attaching their entries, and holding them back while the peer link or the follower is busy.
extension Shard {
    /// Sends an append with its entries, or after they have been read from disk. Appends to one follower stay in order.
    func send(_ outgoing: OutgoingAppend, of replica: Replica) {
        invariant(replica.leadership != nil, "only a leader sends appends")
        // A member is a node with a specific data directory. Do not replicate to a node that runs on an unexpected one.
        guard replicatesTo(outgoing.to, replica) else { return }
        guard replica.leadership?.waitingAppends[outgoing.to]?.isEmpty ?? true else {
            replica.leadership?.waitingAppends[outgoing.to]?.append(outgoing)
            return
        }
        guard let rest = sendAvailable(outgoing, of: replica) else { return }
        var waiting = Ring<OutgoingAppend>()
        waiting.append(rest)
        replica.leadership?.waitingAppends[outgoing.to] = waiting
        postpone(with: rest, of: replica)
    }

    /// No further entries are added to a message once it holds this many bytes.
    private static let appendLimit = 1 << 20

    /// Sends an append's cached entries, in messages of bounded size. Returns the rest of the append if an entry must
    /// be read from disk, the peer link is congested, or this tick's byte limit is reached.
    private func sendAvailable(_ outgoing: OutgoingAppend, of replica: Replica) -> OutgoingAppend? {
        var rest = outgoing.append
        while true {
            if rest.count > 0 && isSendLimitReached(outgoing.to, for: rest, of: replica) {
                return OutgoingAppend(to: outgoing.to, append: rest)
            }
            var entries: [Entry] = []
            var size = 0
            var index = rest.prevIndex.next
            while index <= rest.lastIndex, size < Shard.appendLimit {
                guard let entry = replica.entry(at: index, for: .follower(outgoing.to)) else { break }
                entries.append(entry)
                size += entry.bytes.count
                index = index.next
            }
            if entries.isEmpty && rest.count > 0 { return OutgoingAppend(to: outgoing.to, append: rest) }
            guard entries.count < Int(rest.count) else {
                write(rest, entries, size, of: replica, to: outgoing.to)
                return nil
            }
            let parts = rest.split(after: UInt64(entries.count))
            write(parts.first, entries, size, of: replica, to: outgoing.to)
            rest = parts.rest
        }
    }

    private func write(_ append: Append, _ entries: [Entry], _ size: Int, of replica: Replica, to node: NodeID) {
        invariant(append.term == replica.raft.term, "appends that waited are dropped when their term ends")
        invariant(append.count == UInt64(entries.count), "an append is sent with all of its entries")
        invariant(
            entries.last.map { $0.index == append.lastIndex && $0.term == append.entriesTerm } ?? true,
            "the attached entries are those of the current log, not stale ones from a read buffer")
        peers.send(.raft, group: replica.group, to: node, sizeHint: size + 64) {
            RaftMessage.append(append).encode(into: &$0)
            for entry in entries { $0.write(entry.bytes) }
        }
    }

    /// Resumes the appends to a follower that waited for a disk read, the peer link or a new tick.
    func sendWaitingAppends(_ replica: Replica, to node: NodeID) {
        while let outgoing = replica.leadership?.waitingAppends[node]?.first {
            replica.leadership?.waitingAppends[node]?.popFirst()
            guard let rest = sendAvailable(outgoing, of: replica) else { continue }
            replica.leadership?.waitingAppends[node]?.prepend(rest)
            postpone(with: rest, of: replica)
            return
        }
    }

    /// Whether the peer link is congested, or this tick's byte limit for the peer is reached.
    ///
    /// Committed entries for a node that has just returned get a lower limit, to keep ticks short: no client waits for
    /// them while all members are up. That ends after 30 seconds, or heavy load could prevent the catch-up.
    private func isSendLimitReached(_ node: NodeID, for append: Append, of replica: Replica) -> Bool {
        let isThrottled =
            append.prevIndex < replica.raft.commit && now - (peers[node]?.upSince ?? .zero) < .seconds(30)
            && replica.group != .topology && replica.peers.allSatisfy(isUp)
        let limit = min(configuration.tickBytesLimit, isThrottled ? Shard.appendLimit / 4 : .max)
        return peers[node]?.isBackedUp ?? false || peers.queuedBytes(for: node) >= limit
    }

    /// Queues an unsent append for a disk read of its entries, or for a later tick if the peer link is congested.
    private func postpone(with rest: OutgoingAppend, of replica: Replica) {
        invariant(rest.append.count > 0, "an empty append never waits for a disk read or the peer link")
        guard isSendLimitReached(rest.to, for: rest.append, of: replica) else {
            return catchUps.enqueue(replica, of: rest.to, from: rest.append.prevIndex.next)
        }
        // Every tick scans this list, so keep a disconnected node's groups out of it. Reconnecting retransmits.
        if idle.isEnabled && !isLinked(rest.to) { return }
        pendingWork.postponedAppends.append((replica.group, rest.to))
    }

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
    func alternateAppendsWithCommands() {
        for peer in peerNodes {
            guard let state = peers[peer], !state.isBackedUp else { continue }
            let isNext = !state.appendsHavePriority && pendingWork.postponedAppends.contains { $0.to == peer }
            // Assign only on a change, because writing the peer's state costs more than reading it.
            if isNext != state.appendsHavePriority { peers.giveAppendsPriority(isNext, to: peer) }
        }
    }

    /// Resends from the follower's last acknowledged entry, and discards the appends that were queued for it.
    func retransmit(_ replica: Replica, to node: NodeID) {
        replica.leadership?.waitingAppends[node] = nil
        replica.followers.backoff[node] = nil
        step(replica) { $0.retransmit(node, into: &$1) }
    }
}
