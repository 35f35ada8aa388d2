import Foundation
package import Gateway
import Hummingbird
import NodeRuntime
import PeerLink
import Primitives
import Replication
import Topology

/// `/api/nodes`: the members of the cluster and whether this node hears them.
struct Nodes {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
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

    /// Nil for a node that is down, silent or of a release that does not know the question.
    private func heap(of node: NodeStatus) async throws -> HeapUse? {
        guard node.running, let id = node.id.map({ NodeID(rawValue: $0) }) else { return nil }
        if try await view.read({ $0.nodeID }) == id { return HeapRequest().answer(view) }
        return try await view.ask(id, HeapRequest(), within: NodeView.peerTimeout) ?? nil
    }

    /// The node that a path names.
    private func node(_ context: ManagementContext) async throws -> NodeStatus {
        try context.principal.checkMonitor()
        let name = try context.part("name")
        guard let node = try await list().first(where: { $0.name == name }) else { throw HTTPError(.notFound) }
        return node
    }

    /// A node's name as the metadata has it.
    static func name(of node: NodeID, in topology: Topology) -> String {
        topology.node(node)?.name ?? "node-\(node.rawValue)"
    }

    /// What this node knows of all, with what the others say of themselves.
    ///
    /// - Parameter timeout: how long they may take for that.
    func list(within timeout: Interval = NodeView.peerTimeout) async throws -> [NodeStatus] {
        try await survey(within: timeout).nodes
    }

    /// The same, with the configuration faults of the nodes that answer.
    func survey(within timeout: Interval) async throws -> (nodes: [NodeStatus], faults: [ConfigurationFault]) {
        var nodes = try await view.read { Nodes.list($0) }
        let answers = try await view.askAll(NodeStatsRequest(), within: timeout)
        for figures in answers {
            if let index = nodes.firstIndex(where: { $0.isDescribed(by: figures) }) { nodes[index].show(figures) }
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
        return broker.clusterMembers.map { id in
            let record = topology.node(id)
            var status = NodeStatus(
                name: name(of: id, in: topology), running: broker.isUp(id), cluster_leader: id == leader,
                client_address: record?.clientAddress ?? "", management_address: record?.managementAddress ?? "",
                peer_address: record?.peerAddress ?? "")
            status.id = id.rawValue
            if let resources = broker.loop?.resources(of: id) { status.show(resources) }
            return status
        }
    }
}

/// The link to another node in RabbitMQ's JSON.
package struct PeerLinkView: Codable, Hashable, Sendable {
    /// The other node.
    package var name: String
    /// Bytes since it was opened.
    package var recv_bytes: UInt64
    package var send_bytes: UInt64
    /// Bytes that wait for the socket.
    package var pending_bytes: Int
    /// Since the other node was last heard.
    package var silence_microseconds: UInt64
    /// The other node's `cluster.failure_timeout` in milliseconds; nil if its release does not report it.
    package var failure_timeout: UInt64?
}

/// What only a node itself knows of it, in RabbitMQ's JSON.
package struct NodeOwnFigures: Codable, Hashable, Sendable {
    package var name: String
    /// The configured number; nil from an older release, as all that follows its links.
    package var id: UInt16?
    package var os_pid: String
    /// Milliseconds.
    package var uptime: UInt64
    package var processors: Int
    package var fd_used: Int?
    package var fd_total: UInt64?
    package var sockets_used: Int
    /// Out of service for maintenance.
    package var being_drained: Bool
    package var product_version: String
    /// Threads, those of them that run or want to, and how many there may be; nil from an older release.
    package var proc_used: Int?
    package var run_queue: Int?
    package var proc_total: Int?
    /// The links that are open.
    package var cluster_links: [PeerLinkView]
    /// Why it does not serve clients as it should, in a sentence; nil when it does, or would but for `being_drained`.
    package var not_ready: String?
    /// How far it is, when it lost its data directory.
    package var rejoining: RejoinView?
    /// Older copies of its data that it has set aside.
    package var set_aside: [String]?
    /// Copies of queues here, the metadata's among them, that have no vote.
    package var voteless_copies: Int?
    /// Copies here that lack what others have confirmed.
    package var late_copies: Int?
    /// Milliseconds that its clock is ahead of most nodes' clocks; negative when it is behind.
    package var clock_error: Int64?
    package var configuration_faults: [ConfigurationFault]?
}

/// How many queues should have a copy on a node, and how many have it again.
package struct RejoinView: Codable, Hashable, Sendable {
    package var queues: Int
    package var whole: Int

    /// Nil for a node that did not lose anything.
    fileprivate init?(_ obstacle: ServiceObstacle?) {
        guard case .refilling(let progress) = obstacle else { return nil }
        queues = progress.queues
        whole = progress.whole
    }
}

/// Asks a node for its own figures.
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
                voteless_copies: broker.shard.readiness.votelessReplicas,
                late_copies: lateReplicas,
                clock_error: broker.shard.clock.error, configuration_faults: view.faults.list(broker))
        }
    }
}

/// A node in RabbitMQ's JSON. What a node that cannot be reached has of memory and disk is left out, as RabbitMQ does.
package struct NodeStatus: ResponseEncodable, Sendable {
    package var name: String
    /// The configured number.
    package var id: UInt16?
    package var type = "disc"
    package var running: Bool
    package var cluster_leader: Bool
    /// Other parts that the cluster has fallen into: there are none, as a minority does not go on.
    package var partitions: [String] = []
    package var client_address: String
    package var management_address: String
    package var peer_address: String
    // As tools ask for them.
    package var rates_mode = "basic"
    package var mem_calculation_strategy = "rss"
    /// RabbitMQ's plugins whose work is done here without any.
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
    // Of one that answers.
    package var os_pid: String?
    package var uptime: UInt64?
    package var processors: Int?
    package var fd_used: Int?
    package var fd_total: UInt64?
    package var sockets_used: Int?
    /// Each socket takes a descriptor.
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
    /// Copies of queues here, the metadata's among them, that have no vote.
    package var voteless_copies: Int?
    /// Copies here that lack what others have confirmed.
    package var late_copies: Int?
    /// Milliseconds that its clock is ahead of most nodes' clocks; negative when it is behind.
    package var clock_error: Int64?
    /// Other nodes that run and that it is not linked with; nil for one that does not run.
    package var not_linked: [String]?

    package init(
        name: String, running: Bool, cluster_leader: Bool, client_address: String, management_address: String,
        peer_address: String
    ) {
        self.name = name
        self.running = running
        self.cluster_leader = cluster_leader
        self.client_address = client_address
        self.management_address = management_address
        self.peer_address = peer_address
    }

    /// Whether the node speaks of itself. One that has no metadata yet does not know its name.
    func isDescribed(by own: NodeOwnFigures) -> Bool { own.id.map { $0 == id } ?? (own.name == name) }

    /// Fills in what the node itself says.
    package mutating func show(_ own: NodeOwnFigures) {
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
        late_copies = own.late_copies
        clock_error = own.clock_error
    }

    /// Fills in memory and disk.
    package mutating func show(_ resources: NodeResources) {
        mem_used = resources.reading.memoryUsed
        mem_limit = resources.limits.memory
        mem_alarm = resources.alarms.contains(.memory)
        disk_free = resources.reading.diskFree
        disk_free_limit = resources.limits.diskFree
        disk_free_alarm = resources.alarms.contains(.disk)
    }
}

extension String {
    /// Whether the name of a node, such as `warren-1@host`, is what somebody means who may leave out the host.
    package func isNode(_ name: String) -> Bool { self == name || hasPrefix(name + "@") }

    /// Percent-decoded, as the parts of a path are.
    var unescaped: String { removingPercentEncoding ?? self }
}
