import Foundation
import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NodeRuntime
import Primitives
import QueueHost
import Replication
import Topology

/// `/api/overview`: the cluster's totals and rates, limited to what the user may see.
struct Overview {
    let view: NodeView
    let managementListeners: [ManagementListener]

    /// The version of RabbitMQ whose behaviour clients may expect.
    static let rabbitMQVersion = "4.3.0"

    private struct Totals: ResponseEncodable {
        var management_version = Overview.rabbitMQVersion
        var product_name = "Warren"
        var product_version = Release.version
        var rabbitmq_version = Overview.rabbitMQVersion
        var cluster_name: String
        var default_queue_type: String
        var exchange_types = ExchangeType.allCases.filter { $0 != .federationUpstream }.map {
            ExchangeKind(name: $0.rawValue, description: $0.summary)
        }
        var object_totals: Objects
        var queue_totals: JSON
        var message_stats: JSON
        // The fields from `churn_rates` to `contexts` need the `monitoring` or `administrator` tag.
        var churn_rates: JSON?
        var node: String?
        var foreign_nodes: [String]?
        var listeners: [ListenerView]?
        var contexts: [ContextView]?
        var cluster_tags: JSON
        var unstarted_links: UnstartedLinks?
        /// The field is omitted instead of being an empty list.
        var mqtt_stores: [MQTTStoreHealth]?
        /// The field is omitted instead of being an empty list.
        var configuration_faults: [ConfigurationFault]?
        var node_tags: JSON
        // Fixed values of RabbitMQ settings that tools expect.
        var rates_mode = "basic"
        var disable_stats = false
        var enable_queue_totals = false
        var statistics_db_event_queue = 0
    }

    private struct ExchangeKind: Codable, Sendable {
        var name: String
        var description: String
        var enabled = true
    }

    private struct Objects: Codable, Sendable {
        var channels: Int
        var connections: Int
        var consumers: Int
        var exchanges: Int
        var queues: Int
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("overview") { request, context -> SampledAnswer<Totals> in
            let principal = context.principal
            guard !principal.seesEverything else {
                return try await view.sampled(.cluster, for: request) { _ in try await totals(for: principal) }
            }
            let topology = try await view.read { $0.topology }
            let vhosts = topology.virtualHosts.map(\.name).filter { principal.sees(vhost: $0, in: topology) }
            return try await view.sampled(.cluster, for: request, vhosts: vhosts) { _ in
                try await totals(of: principal, in: vhosts)
            }
        }
    }

    /// The totals of the user's virtual hosts and of the user's own clients.
    private func totals(of principal: Principal, in vhosts: [String]) async throws -> Totals {
        let clients = Clients(view: view)
        let connections = try await clients.connections(principal).count
        let channels = try await clients.channels(principal).count
        let consumers = try await clients.consumers(principal).count
        let all = try await view.messagesOfVirtualHosts()
        let held = vhosts.compactMap { all[Bytes($0)] }.reduce(HeldMessages(), +)
        return try await view.read { broker in
            let topology = broker.topology
            return Totals(
                cluster_name: broker.clusterName,
                default_queue_type: broker.loop?.declarer.defaultQueueType(in: "/")?.rawValue ?? "undefined",
                object_totals: Objects(
                    channels: channels, connections: connections, consumers: consumers,
                    exchanges: vhosts.reduce(0) { $0 + topology.exchangeCount(vhost: $1) },
                    queues: vhosts.reduce(0) { $0 + topology.queueCount(vhost: $1) }),
                queue_totals: held.lengths, message_stats: held.messageStatistics, cluster_tags: topology.clusterTags,
                unstarted_links: UnstartedLinks(in: topology, for: principal),
                mqtt_stores: MQTTStoreHealth.all(broker, for: principal), node_tags: broker.nodeTags)
        }
    }

    private func totals(for principal: Principal) async throws -> Totals {
        let nodes = try await view.askAll(TotalsRequest())
        let orphans = try await view.messagesWithoutLeader().map(\.held)
        let held = (nodes.map(\.held) + orphans).reduce(HeldMessages(), +)
        let own = managementListeners
        let faults = nodes.flatMap { $0.faults ?? [] }
        let foreignNodes = await view.foreignNodes.names
        return try await view.read { broker in
            let topology = broker.topology
            let node = Nodes.name(of: broker.nodeID, in: topology)
            return Totals(
                cluster_name: broker.clusterName,
                default_queue_type: broker.loop?.declarer.defaultQueueType(in: "/")?.rawValue ?? "undefined",
                object_totals: Objects(
                    channels: nodes.reduce(0) { $0 + $1.channels },
                    connections: nodes.reduce(0) { $0 + $1.connections },
                    consumers: nodes.reduce(0) { $0 + $1.consumers },
                    exchanges: topology.virtualHosts.reduce(0) { $0 + topology.exchangeCount(vhost: $1.name) },
                    queues: topology.virtualHosts.reduce(0) { $0 + topology.queueCount(vhost: $1.name) }),
                queue_totals: held.lengths, message_stats: JSON(summing: nodes.flatMap(\.messages)),
                churn_rates: JSON(summing: nodes.flatMap(\.churn)),
                node: node, foreign_nodes: foreignNodes,
                listeners: nodes.flatMap(\.listeners) + own.map { ListenerView(node, $0.protocolName, $0.address) },
                contexts: topology.nodes.compactMap { ContextView($0) }, cluster_tags: topology.clusterTags,
                unstarted_links: UnstartedLinks(in: topology, for: principal),
                mqtt_stores: MQTTStoreHealth.all(broker, for: principal),
                configuration_faults: faults.isEmpty ? nil : faults, node_tags: broker.nodeTags)
        }
    }
}

extension NodeBroker {
    /// Of the configuration's tags, only the zone is kept.
    fileprivate var nodeTags: JSON { .object(shard.configuredZone.map { ["az": .string($0)] } ?? [:]) }
}

extension Topology {
    /// RabbitMQ stores the cluster's tags in a global parameter.
    fileprivate var clusterTags: JSON {
        guard case .table(let tags)? = parameter("cluster_tags")?.value else { return [:] }
        return JSON(tags)
    }
}

extension ExchangeType {
    fileprivate var summary: String {
        switch self {
        case .direct, .fanout, .topic, .headers: "AMQP \(rawValue) exchange, as per the AMQP specification"
        case .consistentHash: "Routes each key to one queue by weight; few keys move when bindings change"
        case .modulusHash: "Routes each key to one queue by its hash"
        case .random: "Routes each message to one queue at random"
        case .localRandom: "Routes each message to a random queue on the publisher's node"
        case .delayedMessage: "Routes like another exchange type, after the delay in the x-delay header"
        case .recentHistory: "Routes to all bound queues, and sends the most recent messages to each new binding"
        case .federationUpstream: "Routes the messages that may travel to the downstream of a federation link"
        }
    }
}

/// A node's management address in RabbitMQ's JSON.
struct ContextView: Codable, Sendable {
    var node: String
    var description = "RabbitMQ Management"
    var path = "/"
    var ip: String
    var port: String

    /// Returns nil if the node has not registered a management address.
    init?(_ node: NodeRecord) {
        guard let colon = node.managementAddress.lastIndex(of: ":") else { return nil }
        self.node = node.name
        ip = String(node.managementAddress[..<colon]).trimmingCharacters(in: ["[", "]"])
        port = String(node.managementAddress[node.managementAddress.index(after: colon)...])
    }
}

/// An address that a node listens on, in RabbitMQ's JSON.
struct ListenerView: Codable, Sendable {
    var node: String
    var `protocol`: String
    var ip_address: String
    var port: Int
    /// Older releases do not report `tls`.
    var tls: Bool?

    init(_ node: String, _ protocol: String, _ address: ListenAddress) {
        self.node = node
        self.protocol = `protocol`
        ip_address = address.host
        port = address.port
        tls = `protocol`.hasSuffix("/ssl") || `protocol`.hasPrefix("https")
    }
}

/// One node's contribution to the overview.
struct NodeTotals: Codable, Sendable {
    var connections: Int
    var channels: Int
    var consumers: Int
    /// The message counts cover the queues that the node leads.
    var messagesReady: Int
    var messagesUnacknowledged: Int
    /// The growth of the ready count, in messages per second; nil from an older release.
    var readyRate: Double?
    var unacknowledgedRate: Double?
    var messages: [RatedCount]
    var churn: [RatedCount]
    var listeners: [ListenerView]
    /// Older releases report neither `protocols` nor `faults`.
    var protocols: [ProtocolTotals]?
    var faults: [ConfigurationFault]?

    var held: HeldMessages {
        HeldMessages(
            ready: messagesReady, unacknowledged: messagesUnacknowledged, readyRate: readyRate,
            unacknowledgedRate: unacknowledgedRate)
    }
}

struct TotalsRequest: NodeRequest {
    static let name = "totals"
    var visitsManyQueues: Bool { true }

    private struct Part: Sendable {
        var clients: ByProtocol<ClientTotals>
        var traffic: TrafficInterval
    }

    func answer(_ view: NodeView) async throws -> NodeTotals {
        let held = try await view.mapOccupiedQueues { $0.leader == $1.node ? HeldMessages($0) : nil }
            .reduce(HeldMessages(), +)
        return try await view.read(
            at: { [Part(clients: $0.clientsByProtocol, traffic: TrafficInterval($0))] }
        ) { broker, parts in
            let clients = parts.flatMap(\.clients.values).reduce(ClientTotals(), +)
            func count(_ name: String, _ value: (TrafficSample) -> UInt64) -> RatedCount {
                parts.map(\.traffic).rated(name, value)
            }
            let node = Nodes.name(of: broker.nodeID, in: broker.topology)
            let reported = broker.reportedProtocols { key in
                parts.contains { $0.clients[key].connections > 0 || $0.traffic.now.protocols[key] != MessageTraffic() }
            }
            let protocols = reported.map { key in
                let own = parts.map { $0.clients[key] }.reduce(ClientTotals(), +)
                let messages = MessageStatistic.ofClients.map { statistic in
                    count(statistic.name) { statistic.count($0.protocols[key]) }
                }
                return ProtocolTotals(
                    name: key.rawValue, connections: own.connections, consumers: own.consumers, messages: messages)
            }
            return NodeTotals(
                connections: clients.connections, channels: clients.channels, consumers: clients.consumers,
                messagesReady: held.ready, messagesUnacknowledged: held.unacknowledged, readyRate: held.readyRate,
                unacknowledgedRate: held.unacknowledgedRate,
                messages: MessageStatistic.ofClients.map { field in count(field.name) { field.count($0.traffic) } }
                    + [count("drop_circle", \.traffic.circled)],
                churn: [
                    count("connection_created", \.churn.connectionsOpened),
                    count("connection_closed", \.churn.connectionsClosed),
                    count("channel_created", \.churn.channelsOpened), count("channel_closed", \.churn.channelsClosed),
                    count("queue_declared", \.churn.queuesDeclared), count("queue_created", \.churn.queuesCreated),
                    count("queue_deleted", \.churn.queuesDeleted),
                ],
                listeners: (broker.loop?.listeners ?? []).map {
                    ListenerView(node, $0.kind.protocolName, $0.address)
                }, protocols: protocols, faults: view.faults.list(broker))
        }
    }
}
