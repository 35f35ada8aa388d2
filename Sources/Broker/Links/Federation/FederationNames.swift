package import AMQP
import Primitives
import Topology

/// A virtual host of a cluster, which is the unit in which federation detects cycles.
package struct ClusterVhost: Hashable, Sendable {
    /// Nil if the broker does not report its name.
    package var cluster: String?
    package var vhost: String

    package init(cluster: String?, vhost: String) {
        self.cluster = cluster
        self.vhost = vhost
    }

    init(serverProperties: FieldTable, vhost: String) {
        // RabbitMQ's links read only `cluster_name`, so one that connected before this cluster had an upstream must be
        // restarted to detect cycles.
        let name = serverProperties["federation_name"] ?? serverProperties["cluster_name"]
        if case .string(let cluster)? = name { self.cluster = cluster }
        self.vhost = vhost
    }

    /// How the elements of `x-received-from` and `x-bound-from` name the cluster and the virtual host.
    var fields: [FieldTable.Field] {
        (cluster.map { [FieldTable.Field("cluster-name", .string($0))] } ?? [])
            + [FieldTable.Field("vhost", .string(vhost))]
    }
}

/// The names and arguments of an exchange link's upstream queue and exchanges. They are RabbitMQ's, so that existing
/// permissions and policies for its links apply.
package enum FederationNames {
    /// Marks the queues and exchanges of links, which are never federated themselves.
    static let purposeArgument = "x-internal-purpose"

    /// The queue that collects the messages of an upstream exchange for a downstream exchange.
    package static func queue(
        from source: String, in upstreamVhost: String, to exchange: String, at downstream: ClusterVhost
    ) -> String {
        var name = "federation: \(source) -> \(downstream.cluster ?? "")"
        if !downstream.vhost.hasSameBytes(as: upstreamVhost) {
            name += ":\(downstream.vhost):\(exchange)"
        } else if !exchange.hasSameBytes(as: source) {
            name += ":\(exchange)"
        }
        // RabbitMQ's internal exchanges have names that are two bytes longer.
        return shortened(name, toFit: 253)
    }

    /// One of the internal exchanges through which a link's queue is bound.
    static func exchange(_ suffix: String, of queue: String) -> String { shortened("\(queue) \(suffix)", toFit: 255) }

    private static func shortened(_ name: String, toFit limit: Int) -> String {
        guard name.utf8.count > limit else { return name }
        let digest = Bytes(name).withUnsafeBytes { StableHash.hash($0) }
        return name.clipped(toBytes: 230) + " " + String(digest, radix: 16)
    }

    package static func queueArguments(_ upstream: UpstreamDefinition, serverProperties: FieldTable) -> FieldTable {
        var arguments: FieldTable = [purposeArgument: "federation", "x-queue-type": .string(upstream.queueType)]
        arguments["x-expires"] = upstream.expires.map { .int64($0) }
        arguments["x-message-ttl"] = upstream.messageTTL.map { .int64($0) }
        // From version 4, RabbitMQ drops a message that a link has held through 20 lost connections. Earlier versions
        // have no limit by default, and refuse this value.
        if upstream.queueType == "quorum", serverProperties.rabbitMQVersion ?? 0 >= 4 {
            arguments["x-delivery-limit"] = .int64(-1)
        }
        return arguments
    }

    package static func exchangeArguments(maxHops: Int16, downstream: ClusterVhost) -> FieldTable {
        [
            "x-max-hops": .int64(Int64(maxHops)), "x-downstream-name": .string(downstream.cluster ?? ""),
            "x-downstream-vhost": .string(downstream.vhost), purposeArgument: "federation",
        ]
    }
}
