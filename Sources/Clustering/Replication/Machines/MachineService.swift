package import Primitives
package import Topology

/// Runs all state machines of one `GroupKind` on a shard, and holds what they share.
///
/// The owner of a shard registers the types of its services in `Shard.init`. The shard creates one instance of each.
package protocol MachineService: AnyObject {
    static var kind: GroupKind { get }
    static var stateType: any GroupState.Type { get }

    /// Called before the shard restores its replicas.
    init(host: MachineHost)

    /// Creates the machine of a replica. It starts with the initial state; the shard calls `restore` next.
    func makeMachine(for replica: ReplicaHandle) -> any HostedMachine
    /// Handles a peer message whose `PeerMessageKind.groupKind` is this service's kind. The group may have no replica
    /// on this node.
    func receive(_ kind: PeerMessageKind, _ content: Bytes, group: GroupID, from node: NodeID) throws(DecodingFailure)
    /// Fetches and syncs whatever a leader's snapshot refers to outside the log. The snapshot is installed only then,
    /// because the replica counts towards the quorum for everything that it covers. The replica may have no machine.
    ///
    /// - Parameter done: may be called at once. With false, the transfer is abandoned, and the leader offers another.
    func prepareToInstall(_ state: any GroupState, in group: GroupID, then done: @escaping (Bool) -> Void)
    /// The shard has removed its replica of a group.
    func replicaRemoved(_ group: GroupID)
    /// The local metadata has applied a change, and the shard has created or removed replicas accordingly.
    func metadataChanged(_ change: TopologyChange)

    /// On a worker, returns what the tick has produced for the shard's owner, and its size; nil if there is nothing.
    func takeWorkerOutput() -> (output: any Sendable, bytes: Int)?

    /// The next time at which the service has work to do.
    var nextDeadline: Instant { get }
    /// Runs the timers that have to precede the machines' own timeouts.
    func runTimers()
    /// Runs the timers that have to follow the machines' own timeouts.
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
