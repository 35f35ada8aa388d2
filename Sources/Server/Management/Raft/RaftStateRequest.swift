import Gateway
import GatewayHost
import ManagementFormat
import NodeRuntime
import Primitives
import QueueHost
import Replication
import Topology

extension ReplicaView {
    private static let entryLimit: UInt64 = 16

    init?(of group: GroupID, in shard: ShardView, name: (NodeID) -> String) {
        guard let state = shard.replicaState(of: group) else { return nil }
        self.init()
        let last = state.lastIndex.rawValue
        role = state.roleName
        term = state.term.rawValue
        voted_for = state.vote.map(name)
        leader = state.leader.map(name)
        voter = state.isVoter
        last_index = last
        durable_index = state.durable.rawValue
        commit_index = state.commit.rawValue
        applied_index = state.applied.rawValue
        snapshot_index = shard.snapshotIndex(of: group).rawValue
        func termAt(_ index: UInt64) -> UInt64? { shard.term(of: group, at: LogIndex(index))?.rawValue }
        let termBoundary = UInt64((0..<Int(last)).partitioningIndex { termAt(UInt64($0) + 1) == termAt(last) })
        let tail = last - min(last, ReplicaView.entryLimit) + 1..<last + 1
        let indices = [termBoundary, termBoundary + 1].filter { $0 > 0 && $0 < tail.lowerBound } + tail
        entries = indices.compactMap { index in termAt(index).map { Entry(index: index, term: $0) } }
    }
}

/// Asks a node for its replica of a queue, its connections and its recent election steps.
struct RaftStateRequest: NodeRequest {
    struct Answer: Codable {
        /// The time of the reading, in microseconds since 1970.
        var microseconds: Int
        var incarnation: UInt32
        var confirmed: UInt64?
        var peers: [RaftState.Peer]
        var replica: ReplicaView?
        var history: ElectionHistory
    }

    static let name = "raft-state"
    static let stepLimit = 500

    var group: UInt64
    /// The maximum number of election steps to return.
    var steps: Int
    /// The age of the oldest step to return; nil for any age.
    var seconds: UInt16?

    /// The state that is copied on the event loop. It is formatted off the loop.
    private struct Reading {
        var topology: Topology
        var node: NodeID
        var started: Instant
        var incarnation: Incarnation
        var peers: [NodeID]
        var reachablePeers: [NodeID]
        var records: [ElectionJournal.Record]
        var replica: ReplicaView?
        var confirmed: UInt64?
    }

    func answer(_ view: NodeView) async throws -> Answer {
        let reading = try await view.read { read($0) }
        let clock = WallClock()
        func time(_ instant: Instant) -> Int { Int(clock.microseconds(at: instant)) }
        func name(_ node: NodeID) -> String { Nodes.name(of: node, in: reading.topology) }
        return Answer(
            microseconds: time(.now), incarnation: reading.incarnation.rawValue, confirmed: reading.confirmed,
            peers: reading.peers.map { .init(node: name($0), up: reading.reachablePeers.contains($0)) },
            replica: reading.replica,
            history: ElectionHistory(
                node: name(reading.node), since: reading.started, reading.records, time: time, name: name))
    }

    private func read(_ broker: NodeBroker) -> Reading {
        let main = broker.mainShard
        let topology = broker.topology
        let group = GroupID(group)
        func records(of group: GroupID?, in shard: ShardView) -> [ElectionJournal.Record] {
            shard.elections.records(
                of: group, within: seconds.map { .seconds(UInt64($0)) }, now: .now, limit: min(steps, Self.stepLimit))
        }
        return broker.withShard(of: group) { shard in
            let groupRecords = records(of: group, in: shard)
            let cutOff = groupRecords.count == Self.stepLimit ? groupRecords[0].at : shard.elections.completeSince
            return Reading(
                topology: topology, node: broker.nodeID,
                started: cutOff ?? broker.replication.startedAt,
                incarnation: broker.incarnation, peers: main.peerNodes,
                reachablePeers: main.peerNodes.filter { broker.reaches($0) },
                records: records(of: nil, in: main) + groupRecords,
                replica: ReplicaView(of: group, in: shard) { Nodes.name(of: $0, in: topology) },
                confirmed: shard.queues.confirmed(in: group))
        }
    }
}

/// Asks a node for its wall clock, in microseconds since 1970. The short answer keeps the round trip short.
struct ClockRequest: NodeRequest {
    static let name = "clock"

    static var now: Int { Int(WallClock().microseconds(at: .now)) }

    func answer(_ view: NodeView) async throws -> Int { ClockRequest.now }
}
