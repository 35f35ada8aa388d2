package import LogStore
package import Primitives

/// The state machine of one replica, together with the logic that its leader runs.
///
/// The shard calls a machine at most once per entry or tick, never once per message. The machine acts through its
/// `ReplicaHandle`.
package protocol HostedMachine: AnyObject {
    // MARK: State

    /// A copy of the state. Copying is too slow for the message path.
    var state: any GroupState { get }
    /// Whether the state refers to no applied log entry, so that all of them can leave the cache.
    var hasNoLiveEntries: Bool { get }
    var nextTimeout: WallTime? { get }
    /// Whether clients wait for their own node's replica to apply a change, so appends must never be delayed.
    var isUrgent: Bool { get }
    /// Whether nodes without a replica send requests to the leader, and so have to be told who leads.
    var servesOtherNodes: Bool { get }
    /// Whether clients may be using the group.
    var hasClients: Bool { get }
    /// Whether a node's failure can hold up clients that send nothing, so that the replica must learn of it at once.
    var hasWorkInProgress: Bool { get }

    func apply(_ entry: Entry, now: Instant)
    /// Replaces the state by that of a snapshot, which has the type that the state machine's service registered.
    func restore(_ state: any GroupState, at index: LogIndex)
    /// Returns whether the log must not be compacted now, because the state machine is reading old entries.
    func pinsLog() -> Bool
    /// Calls `done`, possibly at once, when the state machine's own files durably hold everything that it has applied
    /// so far. A snapshot waits for that, because it releases the entries. There is one such call at a time.
    func persist(then done: @escaping () -> Void)
    /// Called when the group has no clients and no work. The machine may free memory, but must not change behavior.
    func releaseMemory()
    /// The replica is about to be removed from this node. Its handle must not be used afterwards.
    func willBeRemoved()

    // MARK: Leading

    /// False to keep all proposed commands waiting. Call `ReplicaHandle.setNeedsFlush` when that changes.
    var mayPropose: Bool { get }

    /// The replica was elected. It may not have applied all committed entries yet.
    func didBecomeLeader()
    /// The leader has applied every entry that was committed before its term.
    func startServing()
    func didStepDown()
    /// Whether members removed from the group may delete their replicas yet. They may hold files that the new members
    /// cannot rebuild from the log. After false, call `ReplicaHandle.resumeMembershipChange` once deletion is safe.
    func canReleaseLeavingMembers(revision: UInt64) -> Bool
    /// The state of another node has changed. Called on the leader only.
    func peerChanged(_ peer: NodeID, _ change: PeerChange)
    /// Whether the commands may wait a few milliseconds to share an entry. The shard asks again in each later tick.
    func mayDefer(_ proposal: Proposal) -> Bool
    /// Sends the tick's output, and returns whether output is left for the next tick.
    func flush() -> Bool

    // MARK: Timers and reads

    /// Lets a leader's state machine do periodic work. Called after each applied entry, and when the leader's timer
    /// fires before `nextTimeout` is due.
    ///
    /// - Returns: the latest time at which the timer has to fire again.
    func runPeriodicWork(now: Instant) -> Instant
    /// The leader's timer has fired. The shard reads `nextTimeout` next.
    func timerFired()
    /// Reports whether a quorum has confirmed the leadership for a read (Raft's ReadIndex).
    /// - Parameter index: the confirmed commit index; nil if the request has failed.
    func readIndexAnswered(_ id: UInt64, index: LogIndex?)
    /// Answers a linearizable read, now that all earlier commands are applied.
    /// - Returns: false to be called again in the replica's next tick.
    func answerRead(_ id: UInt64) -> Bool
    /// Delivers the log entries that the state machine requested from disk with `ReplicaHandle.read`.
    func entriesRead(_ id: UInt64, _ result: Result<[Entry], EntryReadFailure>)
}

package enum PeerChange: Sendable {
    /// The node's heartbeats have resumed, or it has a new data connection.
    case returned
    /// The data connection is closed, and messages in flight are lost.
    case peerLinkLost
    /// The node's heartbeats have stopped.
    case suspected
    /// The node's process has certainly ended.
    case ended
}

// The defaults suit a state machine that keeps no sessions of its own.
extension HostedMachine {
    package var hasNoLiveEntries: Bool { state.liveIndices.isEmpty }
    package var nextTimeout: WallTime? { state.nextTimeout }
    package var isUrgent: Bool { false }
    package var servesOtherNodes: Bool { false }
    package var hasClients: Bool { true }
    package var hasWorkInProgress: Bool { hasClients }
    package var mayPropose: Bool { true }

    package func pinsLog() -> Bool { false }
    package func persist(then done: @escaping () -> Void) { done() }
    package func releaseMemory() {}
    package func willBeRemoved() {}
    package func didBecomeLeader() {}
    package func startServing() {}
    package func didStepDown() {}
    package func canReleaseLeavingMembers(revision: UInt64) -> Bool { true }
    package func peerChanged(_ peer: NodeID, _ change: PeerChange) {}
    package func mayDefer(_ proposal: Proposal) -> Bool { false }
    package func flush() -> Bool { false }
    package func runPeriodicWork(now: Instant) -> Instant { .distantFuture }
    package func timerFired() {}
    package func readIndexAnswered(_ id: UInt64, index: LogIndex?) {}
    package func answerRead(_ id: UInt64) -> Bool { true }
    package func entriesRead(_ id: UInt64, _ result: Result<[Entry], EntryReadFailure>) {}
}
