package import ManagementFormat
import Topology

/// A queue's virtual host and name. Both are compared as bytes, as the brokers compare them.
package struct QueueName: Hashable, Comparable, Sendable, CustomStringConvertible {
    var vhost: String
    package var name: String

    package init(vhost: String, name: String) {
        self.vhost = vhost
        self.name = name
    }

    package static func == (a: QueueName, b: QueueName) -> Bool {
        a.vhost.hasSameBytes(as: b.vhost) && a.name.hasSameBytes(as: b.name)
    }

    package static func < (a: QueueName, b: QueueName) -> Bool { (a.vhost, a.name) < (b.vhost, b.name) }

    package var description: String { "queue '\(name)' in vhost '\(vhost)'" }
}

/// A queue as `/api/queues` of either broker reports it.
package struct QueueSnapshot: Sendable {
    /// Why a queue's messages are not moved.
    enum Exclusion: String, CaseIterable, Sendable {
        case exclusive
        /// RabbitMQ would delete the queue, with its messages, whenever the shovel's connection broke.
        case autoDelete = "auto-delete"
        case serverNamed = "server-named"
        /// The queue buffers messages for a federation link of another broker.
        case federation
        /// The queue is a session of RabbitMQ's MQTT plugin. On Warren, no client would ever consume from it.
        case mqttSession = "mqtt-session"
        /// A shovel would not keep the offsets, so the command copies a stream itself.
        case stream
        case unknownType = "unknown-type"
    }

    /// The query that selects the members which are read here.
    static let query =
        "columns=vhost,name,type,state,durable,auto_delete,exclusive,arguments,effective_policy_definition,consumers,"
        + "exclusive_consumer_tag,messages,messages_ready,messages_unacknowledged,messages_dlx,message_stats.publish,"
        + "leader"

    package let id: QueueName
    let type: String
    let isDurable: Bool
    let leader: String
    let arguments: [String: JSON]
    let consumers: Int64
    /// False for a new queue, whose consumers RabbitMQ has not counted yet.
    let hasStatistics: Bool
    let hasExclusiveConsumer: Bool
    /// A counter of the messages that were published to the queue.
    let published: Int64
    let exclusion: Exclusion?
    /// Ready, unacknowledged and waiting to be dead-lettered. Nil if the queue is down or has no statistics yet.
    var messages: Int64?
    private let policy: [String: JSON]

    package init(_ item: JSON) {
        id = QueueName(vhost: item.string("vhost"), name: item.string("name"))
        type = item["type"]?.string ?? "classic"
        leader = item.string("leader")
        isDurable = item["durable"]?.bool ?? true
        arguments = item["arguments"]?.members ?? [:]
        policy = item["effective_policy_definition"]?.members ?? [:]
        consumers = item["consumers"]?.integer ?? 0
        hasStatistics = item["consumers"]?.integer != nil
        hasExclusiveConsumer = !item.string("exclusive_consumer_tag").isEmpty
        published = item["message_stats"]?["publish"]?.integer ?? 0
        exclusion = QueueSnapshot.exclusion(of: item)
        // RabbitMQ keeps showing the last statistics of a queue that is down.
        let isUp = ["", "running", "idle", "flow", "live"].contains(item.string("state"))
        let parts = ["messages_ready", "messages_unacknowledged", "messages_dlx"].compactMap { item[$0]?.integer }
        messages = isUp ? item["messages"]?.integer.map { max($0, parts.reduce(0, &+)) } : nil
    }

    private static func exclusion(of item: JSON) -> Exclusion? {
        let name = item.string("name")
        if name.hasPrefix("mqtt-subscription-") || name.hasPrefix("mqtt-will-") { return .mqttSession }
        if item["exclusive"] == true { return .exclusive }
        if item["auto_delete"] == true { return .autoDelete }
        if name.hasPrefix("amq.") { return .serverNamed }
        if item["arguments"]?["x-internal-purpose"] != nil { return .federation }
        switch item["type"]?.string ?? "classic" {
        case "classic", "quorum": return nil
        case "stream": return .stream
        default: return .unknownType
        }
    }

    var isImported: Bool { exclusion == nil || exclusion == .stream }

    /// The value of a policy key, or of the argument that corresponds to it.
    package func setting(_ key: String) -> JSON? { arguments["x-\(key)"] ?? policy[key] }

    /// Whether the queue removes messages that no consumer takes in time.
    var dropsWaitingMessages: Bool {
        let isLimited = setting("max-length") != nil || setting("max-length-bytes") != nil
        // `reject-publish-dlx` dead-letters each attempt of a shovel, so only `reject-publish` is harmless.
        let overflow = policy["overflow"] ?? arguments["x-overflow"]
        return setting("message-ttl") != nil || (isLimited && overflow != "reject-publish")
    }
}
