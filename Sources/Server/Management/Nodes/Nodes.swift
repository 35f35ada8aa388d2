import Foundation
package import Gateway
import GatewayHost
import Hummingbird
package import ManagementFormat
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
        group.get("nodes/:name/memory") { _, context in try await memory(context).json }
        group.get("nodes/:name/memory/relative") { _, context in try await memory(context).relativeJSON }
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
        try await listWithFaults(within: timeout).nodes
    }

    /// Like `list(within:)`, but also returns the configuration faults of the nodes that answer.
    func listWithFaults(within timeout: Interval) async throws -> (nodes: [NodeStatus], faults: [ConfigurationFault]) {
        var nodes = try await view.read { Nodes.list($0) }
        let answers = try await view.askAllNodes(NodeStatsRequest(), within: timeout)
        for statistics in answers {
            if let index = nodes.firstIndex(where: { $0.isDescribed(by: statistics) }) { nodes[index].show(statistics) }
        }
        nodes.markMissingPeerLinks()
        return (nodes, answers.flatMap { $0.header.configuration_faults ?? [] })
    }

    fileprivate static func peerLinks(_ broker: NodeBroker) -> [PeerLinkView] {
        broker.replication.peerStatus.filter { $0.linked != nil }.map { peer in
            var link = PeerLinkView(name: name(of: peer.endpoint.node, in: broker.topology))
            link.recv_bytes = peer.traffic.received
            link.send_bytes = peer.traffic.sent
            link.pending_bytes = peer.traffic.buffered
            link.silence_microseconds = peer.silence.nanoseconds / 1_000
            link.failure_timeout = peer.failureTimeout.map { $0.nanoseconds / 1_000_000 }
            return link
        }
    }

    private static func list(_ broker: NodeBroker) -> [NodeStatus] {
        let leader = broker.mainShard.topologyLeader
        let topology = broker.topology
        let (voters, peers) = (broker.intendedVoters, broker.replication.peerStatus)
        return broker.clusterMembers.map { id in
            let record = topology.node(id)
            var status = NodeStatus()
            status.name = name(of: id, in: topology)
            status.running = broker.isUp(id)
            status.cluster_leader = id == leader
            status.client_address = record?.clientAddress ?? ""
            status.management_address = record?.managementAddress ?? ""
            status.peer_address = record?.peerAddress ?? ""
            status.id = id.rawValue
            status.state = broker.mainShard.states[id].rawValue
            switch peers.first(where: { $0.endpoint.node == id })?.liveness {
            case .suspected(.diskStall): status.stalled = "disk"
            case .suspected(.loopStall): status.stalled = "event loop"
            default: break
            }
            status.metadata_voter = voters.contains(id)
            status.zone = topology.zone(of: id)
            if let resources = broker.loop?.alarms.resources(of: id) { status.show(resources) }
            return status
        }
    }
}

/// What a node tells its peers about itself: one object with the members of both its parts.
package struct NodeOwnStatistics: Codable, Sendable {
    package struct Header: Codable, Sendable {
        var name: String
        /// The node's configured number.
        package var id: UInt16?
        var configuration_faults: [ConfigurationFault]?
    }

    package var header: Header
    package var process = NodeProcess()

    init(_ header: Header) { self.header = header }

    package init(from decoder: any Decoder) throws {
        header = try Header(from: decoder)
        process = try NodeProcess(from: decoder)
    }

    package func encode(to encoder: any Encoder) throws {
        try header.encode(to: encoder)
        try process.encode(to: encoder)
    }
}

struct NodeStatsRequest: NodeRequest {
    static let name = "node"

    func answer(_ view: NodeView) async throws -> NodeOwnStatistics {
        let descriptors = DescriptorCount()
        let threads = ThreadCount()
        let setAsideDirectories = SetAsideData.directories(
            in: try await view.read { $0.replication.configuration.directory })
        let lateReplicas = try await view.mapReplicas { $1.lateReplicas(among: $0) }.reduce(0, +)
        return try await view.read(at: { [$0.clientTotals.connections] }) { broker, connections in
            let notReady = NotReadyReason(broker)
            let name = Nodes.name(of: broker.nodeID, in: broker.topology)
            var ownStatistics = NodeOwnStatistics(
                .init(name: name, id: broker.nodeID.rawValue, configuration_faults: view.faults.list(broker)))
            ownStatistics.process.os_pid = "\(ProcessInfo.processInfo.processIdentifier)"
            ownStatistics.process.uptime = (Instant.now - broker.replication.startedAt).nanoseconds / 1_000_000
            ownStatistics.process.processors = ProcessInfo.processInfo.activeProcessorCount
            ownStatistics.process.fd_used = descriptors.open
            ownStatistics.process.fd_total = descriptors.limit
            ownStatistics.process.sockets_used = connections.reduce(0, +)
            ownStatistics.process.being_drained = broker.isDrained || broker.isStopping
            if Instant.now < broker.stopExpectedUntil && broker.topology.isEnabled(.announcedStops) {
                ownStatistics.process.about_to_stop = true
            }
            ownStatistics.process.product_version = Release.version
            ownStatistics.process.proc_used = threads.all
            ownStatistics.process.run_queue = threads.running
            ownStatistics.process.proc_total = threads.limit
            ownStatistics.process.cluster_links = Nodes.peerLinks(broker)
            ownStatistics.process.not_ready = notReady?.description
            if case .refilling(let progress) = notReady?.blockingReason {
                ownStatistics.process.rejoining = RejoinView(queues: progress.queues, whole: progress.whole)
            }
            ownStatistics.process.set_aside = setAsideDirectories
            ownStatistics.process.voteless_copies = broker.mainShard.votelessReplicas
            ownStatistics.process.reliable = broker.mainShard.isReliable
            ownStatistics.process.late_copies = lateReplicas
            ownStatistics.process.clock_error = broker.mainShard.clockError
            return ownStatistics
        }
    }
}

extension NodeStatus: ResponseEncodable {
    /// Whether a report comes from this node. IDs are preferred, since a node without metadata does not know its name.
    func isDescribed(by ownStatistics: NodeOwnStatistics) -> Bool {
        ownStatistics.header.id.map { $0 == listing.id } ?? (ownStatistics.header.name == listing.name)
    }

    package mutating func show(_ ownStatistics: NodeOwnStatistics) {
        process = ownStatistics.process
        process.sockets_total = ownStatistics.process.fd_total
    }

    package mutating func show(_ resources: NodeResources) {
        listing.mem_used = resources.reading.memoryUsed
        listing.mem_limit = resources.limits.memory
        listing.mem_alarm = resources.alarms.contains(.memory)
        listing.disk_free = resources.reading.diskFree
        listing.disk_free_limit = resources.limits.diskFree
        listing.disk_free_alarm = resources.alarms.contains(.disk)
    }
}

extension String {
    /// Whether a node name such as `warren-1@host` matches `name`, which may omit the host.
    package func isNode(_ name: String) -> Bool { self == name || hasPrefix(name + "@") }

    /// Percent-decoded, as the parts of a path are.
    var unescaped: String { removingPercentEncoding ?? self }
}
