import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NodeRuntime
import PeerLink
import Primitives
import Replication
import Topology

/// `/api/warren/raft/VHOST/QUEUE`: the live state of a queue's replicas, and at `…/failovers` its failover timelines.
/// Both read only the nodes' in-memory state, so they also work without a majority.
struct RaftRoutes {
    private static let recentSteps = 40
    private static let recentSeconds: UInt16 = 60
    /// The number of extra round trips to each node that refine its clock offset for a timeline.
    private static let clockProbes = 3

    let view: NodeView

    private struct Target {
        var state: RaftState
        var group: UInt64
        /// The other members that this node reaches.
        var peers: [NodeID]
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("warren/raft/:vhost/:name") { request, context in
            var target = try await find(context)
            let query = RaftStateRequest(group: target.group, steps: Self.recentSteps, seconds: Self.recentSeconds)
            let peers = request.query["local"] == "true" ? [] : target.peers
            target.state.nodes = try await ask(query, peers, clockProbes: 0).map {
                RaftState.Node(
                    node: $0.history.node, microseconds: $0.microseconds, incarnation: $0.incarnation,
                    confirmed: $0.confirmed,
                    peers: $0.peers, replica: $0.replica, events: $0.history.events.suffix(Self.recentSteps))
            }
            return target.state
        }
        group.get("warren/raft/:vhost/:name/failovers") { _, context in
            let target = try await find(context)
            let query = RaftStateRequest(group: target.group, steps: RaftStateRequest.stepLimit)
            let histories = try await ask(query, target.peers, clockProbes: Self.clockProbes).map(\.history)
            let members = target.state.members
            var timelines =
                TimelineBuilder(members: members, histories: histories.filter { members.contains($0.node) }).timelines
            for index in timelines.indices { timelines[index].build = BuildKind.current.rawValue }
            return timelines
        }
    }

    private func find(_ context: ManagementContext) async throws -> Target {
        try context.principal.checkMonitor()
        let vhost = try context.part("vhost")
        let name = try context.name("name")
        return try await view.read { broker in
            let queue = try Membership.group(name, vhost: vhost, broker)
            let members = queue.replicas.map(\.node).sorted()
            let timeout = broker.replication.configuration.liveness.minimumFailureTimeout
            let state = RaftState(
                queue: name, vhost: vhost, observer: Nodes.name(of: broker.nodeID, in: broker.topology),
                members: members.map { Nodes.name(of: $0, in: broker.topology) },
                failureTimeout: timeout)
            return Target(
                state: state, group: queue.group.rawValue,
                peers: members.filter { $0 != broker.nodeID && broker.isUp($0) })
        }
    }

    /// Returns the answers of this node and of those peers that answer in time, all on this node's clock.
    private func ask(_ stateRequest: RaftStateRequest, _ peers: [NodeID], clockProbes: Int) async throws
        -> [RaftStateRequest.Answer]
    {
        try await withThrowingTaskGroup(of: RaftStateRequest.Answer?.self) { tasks in
            for peer in peers { tasks.addTask { try await ask(stateRequest, peer, clockProbes: clockProbes) } }
            var answers = [try await stateRequest.answer(view)]
            for try await case let answer? in tasks { answers.append(answer) }
            return answers.sorted { $0.history.node < $1.history.node }
        }
    }

    private func ask(_ stateRequest: RaftStateRequest, _ peer: NodeID, clockProbes: Int) async throws
        -> RaftStateRequest
        .Answer?
    {
        var sentAt = ClockRequest.now
        guard var answer = try await view.ask(peer, stateRequest, within: NodeView.peerTimeout),
            ElectionHistory.plausibleTimes.contains(answer.microseconds), answer.history.isPlausible
        else { return nil }
        var offset = ClockOffset(asked: sentAt, reading: answer.microseconds, answered: ClockRequest.now)
        for _ in 0..<clockProbes {
            sentAt = ClockRequest.now
            guard let reading = try await view.ask(peer, ClockRequest(), within: NodeView.peerTimeout),
                ElectionHistory.plausibleTimes.contains(reading)
            else { break }
            offset.narrow(to: ClockOffset(asked: sentAt, reading: reading, answered: ClockRequest.now))
        }
        answer.microseconds -= offset.estimate
        answer.history.correct(by: offset)
        return answer
    }
}
