package import LogStore
package import Primitives
import Raft

/// A `HostedMachine`'s interface to its replica. It is valid until `HostedMachine.willBeRemoved` returns.
package final class ReplicaHandle {
    private unowned let shard: Shard
    private unowned let replica: Replica
    package let group: GroupID
    package let isVolatile: Bool

    init(_ replica: Replica, in shard: Shard) {
        self.shard = shard
        self.replica = replica
        group = replica.group
        isVolatile = replica.isVolatile
    }

    // MARK: State

    package var term: Term { replica.raft.term }
    /// The leader of the current term, if the Raft core knows it.
    package var leader: NodeID? { replica.raft.leader }
    /// When this replica was elected; nil if it does not lead.
    package var leaderSince: Instant? { replica.leadership?.since }
    /// Whether this replica leads and has applied everything that was committed before its term.
    package var isServing: Bool { replica.isServing }
    /// When the replica began to ask for votes; nil unless it may still win.
    package var candidateSince: Instant? { replica.raft.isCandidacyOpen ? replica.election.campaignedAt : nil }
    /// Whether the replica is still applying the entries that it found on disk at start.
    package var isReplaying: Bool { replica.isCatchingUp }
    package var applied: LogIndex { replica.applied }
    /// Whether commands have been proposed or appended that are not applied yet.
    package var hasUnapplied: Bool { replica.hasPending || hasUnappliedEntries }
    package var hasUnappliedEntries: Bool { replica.applied < replica.raft.lastIndex }

    /// The timestamp that an entry would get now.
    package var time: WallTime { shard.clock.time(of: replica, now: shard.now) }

    /// The milliseconds by which `time` is ahead of the cluster's clock; nil while that clock is unknown.
    package var clockLead: UInt64? { shard.clock.lead(of: replica, now: shard.now) }

    /// Stops or continues applying committed entries, so that a machine with files of its own can bound its backlog.
    package func pauseApplying(_ isPaused: Bool) {
        guard isPaused != replica.isApplyPaused else { return }
        replica.isApplyPaused = isPaused
        if !isPaused { shard.enqueue(replica) }
    }

    // MARK: Leading

    /// Delivers the missed node events to an idle leader, which may make it step down. Call this before handling a
    /// client's message. An idle follower is woken by `MachineHost.expediteElection`, which skips the start delay.
    package func wake() {
        if replica.workFlags.isIdle && replica.isLeader { shard.idle.wake(replica) }
    }

    /// Queues commands for the next entry. They are dropped if this replica does not lead or loses the leadership.
    package func propose(_ proposal: Proposal) { shard.submit(proposal, to: replica) }

    /// Like `propose`, but ahead of all commands that are waiting for an entry.
    package func propose(upgrade: Proposal) { shard.submit(upgrade: upgrade, to: replica) }

    /// Asks the shard to call `answerRead` and `flush` at the end of this tick.
    package func setNeedsFlush() { shard.enqueue(replica) }

    /// Tells the nodes without a replica that this node leads the group.
    package func announceLeadership() { shard.leaders.announce(replica) }

    /// Records that this leader has confirmed its first message, which ends the timeline of a failover.
    package func noteFirstConfirm() { shard.reports.note(.firstConfirm(term), of: replica, at: shard.now) }

    package func resumeMembershipChange() { shard.membership.reconcileIfNeeded(replica) }

    /// Starts a linearizable read: confirms the leadership, then calls `answerRead` once all earlier commands are
    /// applied.
    package func beginRead(id: UInt64) { shard.linearizableReads.begin(id, of: replica, for: .machine) }

    // MARK: Entries

    package var logByteCount: Int { replica.locations.byteCount }

    package func byteCount(in ranges: [ClosedRange<LogIndex>]) -> Int { replica.locations.byteCount(in: ranges) }

    /// Returns an entry that is recent or has been prefetched.
    package func entry(at index: LogIndex) -> Entry? { replica.entry(at: index, for: .delivery) }

    package func cachedEntry(at index: LogIndex) -> Entry? { replica.tail[index] }

    /// Starts to load entries from `index` on from disk. The state machine's `flush` is called when they are in memory.
    /// - Returns: the size of the read; 0 if none was started.
    @discardableResult
    package func prefetch(from index: LogIndex) -> Int {
        shard.entryLoader.read(replica, from: index, for: .delivery)?.bytes ?? 0
    }

    /// Starts to load the first of `bodies` without their entries, as many as fit in one read. The state machine's
    /// `flush` is called afterwards. If the first is unreadable, its whole entry is prefetched.
    package func prefetch(_ bodies: [BodyRange], for gateway: GatewayID, parser: @escaping BodyLayout.Parser) {
        shard.entryLoader.readBodies(bodies, of: replica, for: gateway, parser: parser)
    }

    /// Reads the first of `bodies` from disk, up to the byte limit or the first failure. `done` may be called at once,
    /// or after the replica has been removed.
    package func read(
        _ bodies: [BodyRange], byteLimit: Int, parser: @escaping BodyLayout.Parser,
        done: @escaping ([BodyRange: BodyRun]) -> Void
    ) {
        let id = shard.entryLoader.readBodies(bodies, of: replica, byteLimit: byteLimit, parser: parser) { done($1) }
        if id == nil { done([:]) }
    }

    package func isPrefetching(for gateway: GatewayID) -> Bool { shard.entryLoader.isLoading(replica, for: gateway) }

    /// Returns bodies that have been prefetched as exactly this range.
    package func bodies(_ range: BodyRange, for gateway: GatewayID) -> BodyRun? {
        replica.readBuffers[.bodies(gateway)]?.bodies[range]
    }

    /// Returns the layout of an entry's bodies from a cache that the shard's groups share.
    package func layout(of entry: Entry, parser: BodyLayout.Parser) -> BodyLayout {
        shard.entryLoader.layout(of: entry, parser: parser)
    }

    /// Whether an entry has left the log, and the state does not refer to it.
    package func isGone(_ index: LogIndex) -> Bool {
        replica.tail[index] == nil && replica.locations[index] == nil && !replica.refersTo(index)
    }

    package func location(of index: LogIndex) -> EntryLocation? { replica.locations[index] }

    package func isDamaged(_ index: LogIndex) -> Bool { replica.damaged.contains(index) }

    /// Starts reading entries from disk, and returns the request ID that `entriesRead` will be called with.
    package func read(_ locations: [EntryLocation]) -> UInt64 {
        shard.entryLoader.request(locations, of: group, for: .machine)
    }

    /// Reports an unreadable entry, so that the shard fetches it from another member.
    package func reportDamage(at location: EntryLocation) { shard.repair.noteDamage(replica, location) }
}
