import MQTTHost
package import MQTTStore
package import NodeTypes
package import Primitives
package import QueueHost
package import Replication
package import Topology

/// What the management API may read of a shard. It changes the node only through the methods of ``NodeBroker``.
package struct ShardView {
    fileprivate let shard: Shard

    // The groups of this shard.
    package var node: NodeID { shard.node }
    package var groups: [GroupID] { shard.groups }
    package var groupsBeingCopied: [GroupID] { shard.groupsBeingCopied }
    package var queues: QueueMonitor { shard.queues.monitor }
    package var recovery: RecoveryStatistics { shard.lifecycle.recovery }
    package var elections: ElectionJournal { shard.elections }
    package var traces: TraceJournal { shard.tracer.journal }
    package func leader(of group: GroupID) -> NodeID? { shard.leader(of: group).node }
    package func progress(of group: GroupID) -> GroupProgress? { shard.progress(of: group) }
    package func replicaState(of group: GroupID) -> ReplicaState? { shard.replicaState(of: group) }
    package func snapshotIndex(of group: GroupID) -> LogIndex { shard.inspector.base(of: group) }
    package func term(of group: GroupID, at index: LogIndex) -> Term? { shard.inspector.term(of: group, at: index) }
    package func configurations(of group: GroupID) -> [GroupConfiguration] { shard.inspector.configurations(of: group) }
    package func lateReplicas(among groups: ArraySlice<GroupID>) -> Int { shard.readiness.lateReplicas(among: groups) }
    package func mqttStore(_ group: GroupID) -> MQTTStoreMachine? { shard.mqttStores?.machine(of: group) }

    package func groupsThatNeedThisNode(among groups: ArraySlice<GroupID>, apart: [NodeID: Set<NodeID>]) -> [GroupID] {
        shard.readiness.groupsThatNeedThisNode(among: groups, apart: apart)
    }

    // The node and the cluster. Ask the main shard.
    package var layout: ShardLayout { shard.layout }
    package var zone: String? { shard.configuredZone }
    package var failureTimeout: Interval { shard.failureTimeout }
    package var journal: EventJournal { shard.journal }
    package var times: ShardTimes { shard.times }
    package var repairs: RepairTotals { shard.repair.nodeTotals }
    package var clockError: Int64 { shard.clock.error }
    package var leaderlessGroups: Int { shard.campaigns.leaderlessGroups }
    package var mayLackLeaders: Bool { shard.campaigns.mayLackLeaders }
    package var votelessReplicas: Int { shard.readiness.votelessReplicas }
    package var isReliable: Bool { shard.readiness.isReliable }
    package var serviceBlockingReason: ServiceBlockingReason? { shard.readiness.serviceBlockingReason }
    package var isDirectoryBlocking: Bool { shard.trustEnforcer.blockingReason != nil }
    package var directoryWait: DirectoryWait? { shard.verifier.wait }
    package var waitingPeers: [NodeID] { shard.counts.waitingPeers }
    package var states: NodeStates { shard.states }
    package var peerNodes: [NodeID] { shard.peerNodes }
    package var initialMembers: [GroupDescriptor.Member] { shard.initialMembers }
    package var isMetadataCurrent: Bool { shard.isMetadataCurrent }
    package var topologyLeader: NodeID? { shard.topologyLeader }
    package var metadataVoters: [NodeID] { shard.metadataVoters }
    package var chosenVoters: [NodeID]? { shard.chosenVoters }
    package func registeredDirectory(of node: NodeID) -> DirectoryID? { shard.registeredDirectory(of: node) }
    package func blockingReason(to feature: ClusterFeature) -> String? { shard.blockingReason(to: feature) }
}

extension NodeBroker {
    package var mainShard: ShardView { ShardView(shard: shard) }

    /// Runs `body` with the shard that hosts a group. If that is a worker, it is paused during the call.
    package func withShard<Value>(of group: GroupID, _ body: (ShardView) throws -> Value) rethrows -> Value {
        try shard.workers.withShard(of: group) { try body(ShardView(shard: $0)) }
    }

    package func mapShards<Value>(_ body: (ShardView) -> Value) -> [Value] {
        shard.workers.fromAll { body(ShardView(shard: $0)) }
    }

    package func whileWorkersArePaused<Value>(_ body: () throws -> Value) rethrows -> Value {
        try shard.workers.whileStopped(body)
    }

    /// Transfers one group, and all groups that prefer one of `nodes`, to their preferred leaders.
    package func returnLeaderships(of group: GroupID?, to nodes: [NodeID]) {
        if let group { shard.at(.now).balancer.returnLeadership(of: group) }
        for node in nodes { shard.at(.now).balancer.returnLeaderships(to: node) }
        setNeedsFlush()
    }
}
