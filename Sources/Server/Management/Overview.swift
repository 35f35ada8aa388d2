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

    /// One object with the members of both its parts.
    private struct Totals: ResponseEncodable {
        var summary = ClusterOverview()
        var details: Details

        init(_ broker: NodeBroker, vhosts: [String], for principal: Principal) {
            let topology = broker.topology
            summary.cluster_name = broker.clusterName
            summary.object_totals.exchanges = vhosts.reduce(0) { $0 + topology.exchangeCount(vhost: $1) }
            summary.object_totals.queues = vhosts.reduce(0) { $0 + topology.queueCount(vhost: $1) }
            summary.unstarted_links = UnstartedLinks(in: topology, for: principal)
            summary.mqtt_stores = MQTTStoreHealth.all(broker, for: principal)
            details = Details(
                default_queue_type: broker.loop?.declarer.defaultQueueType(in: "/")?.rawValue ?? "undefined",
                cluster_tags: topology.clusterTags, node_tags: broker.nodeTags)
        }

        func encode(to encoder: any Encoder) throws {
            try summary.encode(to: encoder)
            try details.encode(to: encoder)
        }
    }

    private struct Details: Encodable {
        var management_version = Overview.rabbitMQVersion
        var product_name = "Warren"
        var product_version = Release.version
        var rabbitmq_version = Overview.rabbitMQVersion
        var default_queue_type: String
        var exchange_types = ExchangeType.allCases.filter { $0 != .federationUpstream }.map {
            ExchangeKind(name: $0.rawValue, description: $0.summary)
        }
        // `churn_rates` and `contexts` need the `monitoring` or `administrator` tag.
        var churn_rates: JSON?
        var contexts: [ContextView]?
        var cluster_tags: JSON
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

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("overview") { request, context -> SampledAnswer<Totals> in
            let principal = context.principal
            guard !principal.isMonitorOrAdmin else {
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
            var totals = Totals(broker, vhosts: vhosts, for: principal)
            totals.summary.object_totals.channels = channels
            totals.summary.object_totals.connections = connections
            totals.summary.object_totals.consumers = consumers
            totals.summary.queue_totals = held.lengths
            totals.summary.message_stats = held.messageStatistics
            return totals
        }
    }

    private func totals(for principal: Principal) async throws -> Totals {
        let (nodes, others) = try await view.askLeaders { TotalsRequest(excluded: $0) }
        let held = (nodes.map(\.held) + others.map(\.held)).reduce(HeldMessages(), +)
        let ownValues = managementListeners
        let faults = nodes.flatMap { $0.faults ?? [] }
        let foreignNodes = await view.foreignNodes.names
        return try await view.read { broker in
            let topology = broker.topology
            let node = Nodes.name(of: broker.nodeID, in: topology)
            var totals = Totals(broker, vhosts: topology.virtualHosts.map(\.name), for: principal)
            totals.summary.object_totals.channels = nodes.map(\.channels).reduce(0, +)
            totals.summary.object_totals.connections = nodes.map(\.connections).reduce(0, +)
            totals.summary.object_totals.consumers = nodes.map(\.consumers).reduce(0, +)
            totals.summary.queue_totals = held.lengths
            totals.summary.message_stats = JSON(summing: nodes.flatMap(\.messages))
            totals.summary.node = node
            totals.summary.foreign_nodes = foreignNodes
            let http = ownValues.map {
                ListenerView(node, $0.protocolName, host: $0.address.host, port: $0.address.port)
            }
            totals.summary.listeners = nodes.flatMap(\.listeners) + http
            totals.summary.configuration_faults = faults.isEmpty ? nil : faults
            totals.details.churn_rates = JSON(summing: nodes.flatMap(\.churn))
            totals.details.contexts = topology.nodes.compactMap { ContextView($0) }
            return totals
        }
    }
}

extension NodeBroker {
    /// Of the configuration's tags, only the zone is kept.
    fileprivate var nodeTags: JSON { .object(mainShard.zone.map { ["az": .string($0)] } ?? [:]) }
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

struct NodeTotals: Codable, Sendable {
    var connections: Int
    var channels: Int
    var consumers: Int
    /// The message counts cover the queues that the node leads.
    var messagesReady: Int
    var messagesUnacknowledged: Int
    /// The growth of the ready count, in messages per second.
    var readyRate: Double?
    var unacknowledgedRate: Double?
    var messages: [CountWithRate]
    var churn: [CountWithRate]
    var listeners: [ListenerView]
    var protocols: [ProtocolTotals]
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

    /// The queues that the asking node counts itself.
    var excluded: [UInt64]?

    private struct Part: Sendable {
        var clients: ByProtocol<ClientTotals>
        var traffic: TrafficInterval
    }

    func answer(_ view: NodeView) async throws -> NodeTotals {
        let held = try await view.messagesOfLedQueues(except: excluded).map(\.held).reduce(HeldMessages(), +)
        return try await view.read(
            at: { [Part(clients: $0.clientsByProtocol, traffic: TrafficInterval($0))] }
        ) { broker, parts in
            let clients = parts.flatMap(\.clients.values).reduce(ClientTotals(), +)
            func count(_ name: String, _ value: (TrafficSample) -> UInt64) -> CountWithRate {
                parts.map(\.traffic).rated(name, value)
            }
            let node = Nodes.name(of: broker.nodeID, in: broker.topology)
            let protocolsToReport = broker.reportedProtocols { key in
                parts.contains { $0.clients[key].connections > 0 || $0.traffic.now.protocols[key] != MessageTraffic() }
            }
            let protocols = protocolsToReport.map { key in
                let ownValues = parts.map { $0.clients[key] }.reduce(ClientTotals(), +)
                let messages = MessageStatistic.ofClients.map { statistic in
                    count(statistic.name) { statistic.count($0.protocols[key]) }
                }
                return ProtocolTotals(
                    name: key.rawValue, connections: ownValues.connections, consumers: ownValues.consumers,
                    messages: messages)
            }
            return NodeTotals(
                connections: clients.connections, channels: clients.channels, consumers: clients.consumers,
                messagesReady: held.ready, messagesUnacknowledged: held.unacknowledged, readyRate: held.readyRate,
                unacknowledgedRate: held.unacknowledgedRate,
                messages: MessageStatistic.ofClients.map { field in count(field.name) { field.count($0.traffic) } }
                    + [count("drop_circle", \.traffic.droppedInCycle)],
                churn: [
                    count("connection_created", \.churn.connectionsOpened),
                    count("connection_closed", \.churn.connectionsClosed),
                    count("channel_created", \.churn.channelsOpened), count("channel_closed", \.churn.channelsClosed),
                    count("queue_declared", \.churn.queuesDeclared), count("queue_created", \.churn.queuesCreated),
                    count("queue_deleted", \.churn.queuesDeleted),
                ],
                listeners: (broker.loop?.listeners ?? []).map {
                    ListenerView(node, $0.kind.protocolName, host: $0.address.host, port: $0.address.port)
                }, protocols: protocols, faults: view.faults.list(broker))
        }
    }
}
