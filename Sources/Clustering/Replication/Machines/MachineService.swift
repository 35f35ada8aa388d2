package import Primitives
package import Topology

/// Runs all state machines of one `GroupKind` on a shard, and holds what they share.
///
/// The types of the services are passed to `Shard.init`. The shard creates one instance of each.
package protocol MachineService: AnyObject {
    static var kind: GroupKind { get }
    static var stateType: any GroupState.Type { get }

    /// Called before the shard restores its replicas.
    init(host: MachineHost)

    /// Creates the state machine of a replica. It starts with the initial state; the shard calls `restore` next.
    func makeMachine(for replica: ReplicaHandle) -> any HostedMachine
    /// Handles a peer message whose `PeerMessageKind.groupKind` is this service's kind. The group may have no replica
    /// on this node.
    func receive(_ kind: PeerMessageKind, _ content: Bytes, group: GroupID, from node: NodeID) throws(DecodingFailure)
    /// Fetches and syncs any files outside the log that a leader's snapshot refers to. Installation waits for this,
    /// because the leader then counts the replica as storing all that data. The replica may have no state machine yet.
    ///
    /// - Parameter done: may be called at once. With false, the transfer is abandoned, and the leader offers another.
    func prepareToInstall(_ state: any GroupState, in group: GroupID, then done: @escaping (Bool) -> Void)
    func replicaRemoved(_ group: GroupID)
    /// The local metadata has applied a change, and the shard has created or removed replicas accordingly.
    func metadataChanged(_ change: TopologyChange)

    /// On a worker shard (a thread that hosts queues), returns the tick's output for the main event loop, if any.
    func takeWorkerOutput() -> (output: any Sendable, bytes: Int)?

    var nextDeadline: Instant { get }
    /// Runs the service's timers that must fire before the timeouts of its state machines in a tick.
    func runTimers()
    /// Runs the service's timers that must fire after the timeouts of its state machines in a tick.
    func runLateTimers()
}

extension MachineService {
    package func receive(
        _ kind: PeerMessageKind, _ content: Bytes, group: GroupID, from node: NodeID
    ) throws(DecodingFailure) {
        throw .invalid("peer message kind")
    }

    package func prepareToInstall(_ state: any GroupState, in group: GroupID, then done: @escaping (Bool) -> Void) {
        done(true)
    }

    package func replicaRemoved(_ group: GroupID) {}
    package func metadataChanged(_ change: TopologyChange) {}
    package func takeWorkerOutput() -> (output: any Sendable, bytes: Int)? { nil }
    package var nextDeadline: Instant { .distantFuture }
    package func runTimers() {}
    package func runLateTimers() {}
}
