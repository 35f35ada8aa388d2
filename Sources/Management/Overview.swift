import Foundation
import Gateway
import Hummingbird
import ManagementFormat
import Primitives
import Replication
import Topology

/// `/api/overview`: what the whole cluster is and does, or as much of it as the user sees.
struct Overview {
    let view: NodeView
    /// Where this API is.
    let managementListeners: [ManagementListener]

    /// The version of RabbitMQ whose behaviour clients may expect.
    static let rabbitMQVersion = "4.3.0"

    private struct Totals: ResponseEncodable {
        var management_version = Overview.rabbitMQVersion
        var product_name = "Warren"
        var product_version = NodeBroker.version
        var rabbitmq_version = Overview.rabbitMQVersion
        var cluster_name: String
        var default_queue_type: String
        var exchange_types = ExchangeType.allCases.map { ExchangeKind(name: $0.rawValue) }
        var object_totals: Objects
        var queue_totals: Messages
        var message_stats: JSON
        // Only for who sees the nodes.
        var churn_rates: JSON?
        var node: String?
        var listeners: [ListenerView]?
        var contexts: [ContextView]?
        // Nobody has set any.
        var cluster_tags = JSON.object([:])
        var node_tags = JSON.object([:])
        // RabbitMQ's switches, as tools ask for them.
        var rates_mode = "basic"
        var disable_stats = false
        var enable_queue_totals = false
        var statistics_db_event_queue = 0
    }

    private struct ExchangeKind: Codable, Sendable {
        var name: String
        var description = ""
        var enabled = true
    }

    private struct Objects: Codable, Sendable {
        var channels: Int
        var connections: Int
        var consumers: Int
        var exchanges: Int
        var queues: Int
    }

    private struct Messages: Codable, Sendable {
        var messages: Int
        var messages_ready: Int
        var messages_unacknowledged: Int
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("overview") { request, context -> SampledAnswer<Totals> in
            // The history is that of the whole cluster.
            guard context.visitor.seesEverything else { return .plain(try await totals(of: context.visitor)) }
            return try await view.sampled(.cluster, for: request) { _ in try await totals() }
        }
    }

    /// What the user's virtual hosts hold, and his own clients.
    private func totals(of visitor: Visitor) async throws -> Totals {
        let clients = Clients(view: view)
        let connections = try await clients.connections(visitor).count
        let channels = try await clients.channels(visitor).count
        let consumers = try await clients.consumers(visitor).count
        let queues = try await view.queues { visitor.sees(vhost: $0.vhost, in: $1.topology) }
        let ready = queues.reduce(0) { $0 + $1.messages_ready }
        let unacknowledged = queues.reduce(0) { $0 + $1.messages_unacknowledged }
        return try await view.look { broker in
            let topology = broker.topology
            let vhosts = topology.virtualHosts.map(\.name).filter { visitor.sees(vhost: $0, in: topology) }
            return Totals(
                cluster_name: broker.clusterName,
                default_queue_type: broker.loop?.defaultQueueType(in: "/").rawValue ?? "",
                object_totals: Objects(
                    channels: channels, connections: connections, consumers: consumers,
                    exchanges: vhosts.reduce(0) { $0 + topology.exchanges(vhost: $1).count }, queues: queues.count),
                queue_totals: Messages(
                    messages: ready + unacknowledged, messages_ready: ready,
                    messages_unacknowledged: unacknowledged),
                message_stats: JSON(
                    summing: ([.null] + queues.map { $0.message_stats ?? .null }).map(RatedCount.ofQueue)))
        }
    }

    private func totals() async throws -> Totals {
        let nodes = try await view.askAll(TotalsQuestion())
        let orphans = try await view.messagesWithoutLeader().map(\.held)
        let ready = (nodes.map(\.messagesReady) + orphans.map(\.ready)).reduce(0, +)
        let unacknowledged = (nodes.map(\.messagesUnacknowledged) + orphans.map(\.unacknowledged)).reduce(0, +)
        let own = managementListeners
        return try await view.look { broker in
            let topology = broker.topology
            let node = Nodes.name(of: broker.nodeID, in: topology)
            return Totals(
                cluster_name: broker.clusterName,
                default_queue_type: broker.loop?.defaultQueueType(in: "/").rawValue ?? "",
                object_totals: Objects(
                    channels: nodes.reduce(0) { $0 + $1.channels },
                    connections: nodes.reduce(0) { $0 + $1.connections },
                    consumers: nodes.reduce(0) { $0 + $1.consumers },
                    exchanges: topology.virtualHosts.reduce(0) { $0 + topology.exchanges(vhost: $1.name).count },
                    queues: topology.queues.count),
                queue_totals: Messages(
                    messages: ready + unacknowledged, messages_ready: ready,
                    messages_unacknowledged: unacknowledged),
                message_stats: JSON(summing: nodes.map(\.messages)), churn_rates: JSON(summing: nodes.map(\.churn)),
                node: node,
                listeners: nodes.flatMap(\.listeners) + own.map { ListenerView(node, $0.protocolName, $0.address) },
                contexts: topology.nodes.compactMap { ContextView($0) })
        }
    }
}

/// Where a node has this API, in RabbitMQ's JSON.
struct ContextView: Codable, Sendable {
    var node: String
    var description = "RabbitMQ Management"
    var path = "/"
    var ip: String
    var port: String

    /// Nil for a node that has not said so.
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
    /// Nil from an older release.
    var tls: Bool?

    init(_ node: String, _ protocol: String, _ address: ListenAddress) {
        self.node = node
        self.protocol = `protocol`
        ip_address = address.host
        port = address.port
        tls = `protocol` == "amqp/ssl" || `protocol` == "https"
    }
}

/// A count with what it grows by in a second.
struct RatedCount: Codable, Sendable {
    var name: String
    var count: UInt64
    var rate: Double

    /// What a queue's `message_stats` say; zeros where they say nothing.
    static func ofQueue(_ statistics: JSON) -> [RatedCount] {
        ["publish", "deliver_get", "redeliver", "ack"].map { name in
            let count = UInt64(clamping: statistics[name]?.integer ?? 0)
            return RatedCount(name: name, count: count, rate: statistics[name + "_details"]?.rate ?? 0)
        }
    }
}

extension JSON {
    /// The same counts of several nodes.
    fileprivate init(summing nodes: [[RatedCount]]) {
        var sums: [String: (count: UInt64, rate: Double)] = [:]
        for count in nodes.joined() {
            sums[count.name, default: (0, 0)].count += count.count
            sums[count.name, default: (0, 0)].rate += count.rate
        }
        self.init(statistics: sums.map { ($0.key, $0.value.count, $0.value.rate) })
    }
}

/// What a node has of clients, and what they do.
struct NodeTotals: Codable, Sendable {
    var connections: Int
    var channels: Int
    var consumers: Int
    /// Of the queues that it leads.
    var messagesReady: Int
    var messagesUnacknowledged: Int
    var messages: [RatedCount]
    var churn: [RatedCount]
    var listeners: [ListenerView]
}

/// Asks a node for its clients.
struct TotalsQuestion: PeerQuestion {
    static let name = "totals"

    private struct Part: Sendable {
        var clients: ClientTotals
        var before: TrafficSample
        var now: TrafficSample
    }

    func answer(_ view: NodeView) async throws -> NodeTotals {
        let queues = try await view.lookAtQueues { queue, broker -> GroupStatus? in
            let shard = broker.replication.shard
            return shard.status(of: queue.group).flatMap { $0.leader == shard.node ? $0 : nil }
        }
        return try await view.look(
            at: { [Part(clients: $0.clientTotals, before: $0.earlierSample, now: $0.sample)] }
        ) { broker, parts in
            let clients = parts.map(\.clients).reduce(ClientTotals(), +)
            func count(_ name: String, _ value: (TrafficSample) -> UInt64) -> RatedCount {
                parts.reduce(into: RatedCount(name: name, count: 0, rate: 0)) { sum, part in
                    sum.count += value(part.now)
                    let seconds = Double((part.now.at - part.before.at).nanoseconds) / 1e9
                    sum.rate += Double(value(part.now) - value(part.before)) / max(1, seconds)
                }
            }
            func delivered(_ name: String, _ value: @escaping (DeliveryTraffic) -> UInt64) -> RatedCount {
                count(name) { value($0.traffic.quorum) + value($0.traffic.classic) }
            }
            let node = Nodes.name(of: broker.nodeID, in: broker.topology)
            return NodeTotals(
                connections: clients.connections, channels: clients.channels, consumers: clients.consumers,
                messagesReady: queues.reduce(0) { $0 + $1.messagesReady },
                messagesUnacknowledged: queues.reduce(0) { $0 + $1.messagesUnacknowledged },
                messages: [
                    count("publish", \.traffic.received), count("confirm", \.traffic.confirmed),
                    count("return_unroutable", \.traffic.returned), count("drop_unroutable", \.traffic.dropped),
                    count("drop_circle", \.traffic.circled),
                    delivered("deliver_get", \.delivered), delivered("deliver", \.toConsumers),
                    delivered("deliver_no_ack", \.toAutoAckConsumers), delivered("get", \.gets),
                    delivered("get_no_ack", \.autoAckGets), delivered("get_empty", \.emptyGets),
                    delivered("redeliver", \.redelivered), delivered("ack", \.acknowledged),
                ],
                churn: [
                    count("connection_created", \.churn.connectionsOpened),
                    count("connection_closed", \.churn.connectionsClosed),
                    count("channel_created", \.churn.channelsOpened), count("channel_closed", \.churn.channelsClosed),
                    count("queue_declared", \.churn.queuesDeclared), count("queue_created", \.churn.queuesCreated),
                    count("queue_deleted", \.churn.queuesDeleted),
                ],
                listeners: (broker.loop?.listenAddresses ?? []).map {
                    ListenerView(node, $0.isEncrypted ? "amqp/ssl" : "amqp", $0.address)
                })
        }
    }
}
