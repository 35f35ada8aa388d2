import Foundation
package import Gateway
import GatewayHost
import Hummingbird
import NodeRuntime
import NodeTypes
import PeerLink
import Primitives
import Replication
import Topology

/// `/api/nodes`: the cluster's members and whether this node can reach them.
struct Nodes {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        NodeSettings(view: view).addRoutes(to: group)
        group.get("nodes") { request, context in
            try context.principal.checkMonitor()
            return try await view.sampled(.node, for: request) { _ in try await list() }
        }
        group.get("nodes/:name") { request, context in
            try await view.sampled(.node, for: request) { _ in try await node(context) }
        }
        group.get("nodes/:name/memory") { _, context in JSONAnswer(value: try await memory(context).json) }
        group.get("nodes/:name/memory/relative") { _, context in
            JSONAnswer(value: try await memory(context).relativeJSON)
        }
    }

    private func memory(_ context: ManagementContext) async throws -> NodeMemory {
        let node = try await node(context)
        return NodeMemory(resident: node.mem_used ?? 0, heap: try await heap(of: node))
    }

    /// Returns nil if the node is down, does not answer, or runs a release without `HeapRequest`.
    private func heap(of node: NodeStatus) async throws -> HeapUse? {
        guard node.running, let id = node.id.map({ NodeID(rawValue: $0) }) else { return nil }
        if try await view.read({ $0.nodeID }) == id { return HeapRequest().answer(view) }
        return try await view.ask(id, HeapRequest(), within: NodeView.peerTimeout) ?? nil
    }

    private func node(_ context: ManagementContext) async throws -> NodeStatus {
        try context.principal.checkMonitor()
        let name = try context.part("name")
        guard let node = try await list().first(where: { $0.name == name }) else { throw HTTPError(.notFound) }
        return node
    }

    static func name(of node: NodeID, in topology: Topology) -> String {
        topology.node(node)?.name ?? "node-\(node.rawValue)"
    }

    /// Lists all nodes, with the statistics of those that answer within `timeout`.
    func list(within timeout: Interval = NodeView.peerTimeout) async throws -> [NodeStatus] {
        try await survey(within: timeout).nodes
    }

    /// Like `list(within:)`, but also returns the configuration faults of the nodes that answer.
    func survey(within timeout: Interval) async throws -> (nodes: [NodeStatus], faults: [ConfigurationFault]) {
        var nodes = try await view.read { Nodes.list($0) }
        let answers = try await view.askAll(NodeStatsRequest(), within: timeout)
        for statistics in answers {
            if let index = nodes.firstIndex(where: { $0.isDescribed(by: statistics) }) { nodes[index].show(statistics) }
        }
        nodes.markMissingPeerLinks()
        return (nodes, answers.flatMap { $0.configuration_faults ?? [] })
    }

    fileprivate static func peerLinks(_ broker: NodeBroker) -> [PeerLinkView] {
        broker.replication.peerStatus.filter { $0.linked != nil }.map { peer in
            PeerLinkView(
                name: name(of: peer.endpoint.node, in: broker.topology), recv_bytes: peer.traffic.received,
                send_bytes: peer.traffic.sent, pending_bytes: peer.traffic.buffered,
                silence_microseconds: peer.silence.nanoseconds / 1_000,
                failure_timeout: peer.failureTimeout.map { $0.nanoseconds / 1_000_000 })
        }
    }

    private static func list(_ broker: NodeBroker) -> [NodeStatus] {
        let leader = broker.shard.topologyLeader
        let topology = broker.topology
        let voters = broker.intendedVoters
        return broker.clusterMembers.map { id in
            let record = topology.node(id)
            var status = NodeStatus(
                name: name(of: id, in: topology), running: broker.isUp(id), cluster_leader: id == leader,
                client_address: record?.clientAddress ?? "", management_address: record?.managementAddress ?? "",
                peer_address: record?.peerAddress ?? "")
            status.id = id.rawValue
            status.state = broker.shard.states[id].rawValue
            status.metadata_voter = voters.contains(id)
            status.zone = topology.zone(of: id)
            if let resources = broker.loop?.alarms.resources(of: id) { status.show(resources) }
            return status
        }
    }
}

/// A peer link in RabbitMQ's JSON.
package struct PeerLinkView: Codable, Hashable, Sendable {
    package var name: String
    /// The bytes received since the peer link was opened.
    package var recv_bytes: UInt64
    package var send_bytes: UInt64
    /// Bytes that wait for the socket.
    package var pending_bytes: Int
    /// The time since the peer was last heard from.
    package var silence_microseconds: UInt64
    /// The other node's `cluster.failure_timeout` in milliseconds; nil if its release does not report it.
    package var failure_timeout: UInt64?
}

/// The statistics that a node reports about itself, in RabbitMQ's JSON.
package struct NodeOwnFigures: Codable, Hashable, Sendable {
    package var name: String
    /// The node's configured number. Older releases omit it, and all fields after `cluster_links`.
    package var id: UInt16?
    package var os_pid: String
    /// The uptime in milliseconds.
    package var uptime: UInt64
    package var processors: Int
    package var fd_used: Int?
    package var fd_total: UInt64?
    package var sockets_used: Int
    /// Whether the node is in maintenance mode.
    package var being_drained: Bool
    package var product_version: String
    /// The number of threads, the runnable ones, and the limit; nil from an older release.
    package var proc_used: Int?
    package var run_queue: Int?
    package var proc_total: Int?
    /// The open peer links.
    package var cluster_links: [PeerLinkView]
    /// Why the node is not ready for clients; nil if it is ready, apart from maintenance mode.
    package var not_ready: String?
    /// The progress of a node that is rejoining after losing its data directory.
    package var rejoining: RejoinView?
    /// The directories with rolled-back data that the node has set aside.
    package var set_aside: [String]?
    /// The number of the node's replicas that cannot vote, including the metadata replica.
    package var voteless_copies: Int?
    /// Whether the node's data can be relied on for a quorum.
    package var reliable: Bool?
    /// The number of the node's replicas that lack confirmed entries.
    package var late_copies: Int?
    /// Milliseconds by which the node's clock is ahead of the majority's; negative if it is behind.
    package var clock_error: Int64?
    package var configuration_faults: [ConfigurationFault]?
}

/// How many queues should have a replica on a rejoining node, and how many of those have caught up.
package struct RejoinView: Codable, Hashable, Sendable {
    package var queues: Int
    package var whole: Int

    /// Returns nil unless the node is rejoining.
    fileprivate init?(_ obstacle: ServiceObstacle?) {
        guard case .refilling(let progress) = obstacle else { return nil }
        queues = progress.queues
        whole = progress.whole
    }
}

struct NodeStatsRequest: NodeRequest {
    static let name = "node"

    func answer(_ view: NodeView) async throws -> NodeOwnFigures {
        let descriptors = DescriptorCount()
        let threads = ThreadCount()
        let setAside = SetAsideData.directories(
            in: try await view.read { $0.replication.configuration.directory })
        let lateReplicas = try await view.mapReplicas { $1.readiness.lateReplicas(among: $0) }.reduce(0, +)
        return try await view.read(at: { [$0.clientTotals.connections] }) { broker, connections in
            let notReady = NotReadyReason(broker)
            return NodeOwnFigures(
                name: Nodes.name(of: broker.nodeID, in: broker.topology), id: broker.nodeID.rawValue,
                os_pid: "\(ProcessInfo.processInfo.processIdentifier)",
                uptime: (Instant.now - broker.replication.startedAt).nanoseconds / 1_000_000,
                processors: ProcessInfo.processInfo.activeProcessorCount, fd_used: descriptors.open,
                fd_total: descriptors.limit, sockets_used: connections.reduce(0, +), being_drained: broker.isDrained,
                product_version: Release.version, proc_used: threads.all, run_queue: threads.running,
                proc_total: threads.limit, cluster_links: Nodes.peerLinks(broker),
                not_ready: notReady?.description,
                rejoining: RejoinView(notReady?.obstacle), set_aside: setAside,
                voteless_copies: broker.shard.readiness.votelessReplicas, reliable: broker.shard.readiness.isReliable,
                late_copies: lateReplicas,
                clock_error: broker.shard.clock.error, configuration_faults: view.faults.list(broker))
        }
    }
}

/// A node in RabbitMQ's JSON: one object with the members of both its parts.
@dynamicMemberLookup
package struct NodeStatus: ResponseEncodable, Sendable {
    private var listing: NodeListing
    private var process = NodeProcess()

    package init(
        name: String, running: Bool, cluster_leader: Bool, client_address: String, management_address: String,
        peer_address: String
    ) {
        listing = NodeListing(
            name: name, running: running, cluster_leader: cluster_leader, client_address: client_address,
            management_address: management_address, peer_address: peer_address)
    }

    package subscript<Value>(dynamicMember member: WritableKeyPath<NodeListing, Value>) -> Value {
        get { listing[keyPath: member] }
        set { listing[keyPath: member] = newValue }
    }

    package subscript<Value>(dynamicMember member: WritableKeyPath<NodeProcess, Value>) -> Value {
        get { process[keyPath: member] }
        set { process[keyPath: member] = newValue }
    }

    package func encode(to encoder: any Encoder) throws {
        try listing.encode(to: encoder)
        try process.encode(to: encoder)
    }

    /// Whether a report comes from this node. IDs are preferred, since a node without metadata does not know its name.
    func isDescribed(by own: NodeOwnFigures) -> Bool { own.id.map { $0 == listing.id } ?? (own.name == listing.name) }

    package mutating func show(_ own: NodeOwnFigures) { process.show(own) }

    package mutating func show(_ resources: NodeResources) { listing.show(resources) }
}

/// What any node knows about a node. As in RabbitMQ, an unreachable node has no memory and disk fields.
package struct NodeListing: Encodable, Sendable {
    package var name: String
    /// The node's configured number.
    package var id: UInt16?
    package var zone: String?
    package var type = "disc"
    package var running: Bool
    /// The `NodeState` as the answering node sees it.
    package var state: String?
    package var cluster_leader: Bool
    /// Whether the node is one of those that vote on the metadata.
    package var metadata_voter: Bool?
    /// The partition list is always empty, because a minority stops serving instead of diverging.
    package var partitions: [String] = []
    package var client_address: String
    package var management_address: String
    package var peer_address: String
    // Fixed values of RabbitMQ settings that tools expect.
    package var rates_mode = "basic"
    package var mem_calculation_strategy = "rss"
    /// The RabbitMQ plugins whose features are built into Warren.
    package var enabled_plugins = [
        "rabbitmq_consistent_hash_exchange", "rabbitmq_delayed_message_exchange", "rabbitmq_event_exchange",
        "rabbitmq_federation", "rabbitmq_federation_management", "rabbitmq_management", "rabbitmq_prometheus",
        "rabbitmq_random_exchange", "rabbitmq_recent_history_exchange", "rabbitmq_shovel", "rabbitmq_shovel_management",
    ]
    package var mem_used: UInt64?
    package var mem_limit: UInt64?
    package var mem_alarm: Bool?
    package var disk_free: UInt64?
    package var disk_free_limit: UInt64?
    package var disk_free_alarm: Bool?
    /// The running nodes to which this node has no peer link; nil if it is down.
    package var not_linked: [String]?

    fileprivate mutating func show(_ resources: NodeResources) {
        mem_used = resources.reading.memoryUsed
        mem_limit = resources.limits.memory
        mem_alarm = resources.alarms.contains(.memory)
        disk_free = resources.reading.diskFree
        disk_free_limit = resources.limits.diskFree
        disk_free_alarm = resources.alarms.contains(.disk)
    }
}

/// What a node reports about itself. All fields are nil if it does not answer.
package struct NodeProcess: Encodable, Sendable {
    package var os_pid: String?
    package var uptime: UInt64?
    package var processors: Int?
    package var fd_used: Int?
    package var fd_total: UInt64?
    package var sockets_used: Int?
    /// The socket limit equals the file descriptor limit.
    package var sockets_total: UInt64?
    package var proc_used: Int?
    package var run_queue: Int?
    package var proc_total: Int?
    package var being_drained: Bool?
    package var product_version: String?
    package var cluster_links: [PeerLinkView]?
    package var not_ready: String?
    package var rejoining: RejoinView?
    package var set_aside: [String]?
    /// The number of the node's replicas that cannot vote, including the metadata replica.
    package var voteless_copies: Int?
    /// Whether majorities can count on the node's data.
    package var reliable: Bool?
    /// The number of the node's replicas that lack confirmed entries.
    package var late_copies: Int?
    /// Milliseconds by which the node's clock is ahead of the majority's; negative if it is behind.
    package var clock_error: Int64?

    fileprivate mutating func show(_ own: NodeOwnFigures) {
        os_pid = own.os_pid
        uptime = own.uptime
        processors = own.processors
        fd_used = own.fd_used
        fd_total = own.fd_total
        sockets_used = own.sockets_used
        sockets_total = own.fd_total
        proc_used = own.proc_used
        run_queue = own.run_queue
        proc_total = own.proc_total
        being_drained = own.being_drained
        product_version = own.product_version
        cluster_links = own.cluster_links
        not_ready = own.not_ready
        rejoining = own.rejoining
        set_aside = own.set_aside
        voteless_copies = own.voteless_copies
        reliable = own.reliable
        late_copies = own.late_copies
        clock_error = own.clock_error
    }
}

extension String {
    /// Whether a node name such as `warren-1@host` matches `name`, which may omit the host.
    package func isNode(_ name: String) -> Bool { self == name || hasPrefix(name + "@") }

    /// Percent-decoded, as the parts of a path are.
    var unescaped: String { removingPercentEncoding ?? self }
}
