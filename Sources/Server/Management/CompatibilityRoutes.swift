import AMQP
import Gateway
import Hummingbird
import ManagementFormat
import NodeRuntime
import Primitives
import Topology

/// Minor routes that RabbitMQ's tools call first, such as the version, the cluster name and the aliveness test.
struct CompatibilityRoutes {
    let view: NodeView
    let isOAuthEnabled: Bool

    private struct Name: ResponseEncodable {
        var name: String
    }

    private struct Status: ResponseEncodable {
        var status = "ok"
    }

    private struct LoginSettings: ResponseEncodable {
        var oauth_enabled: Bool
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("version") { _, _ in JSON.string(Overview.rabbitMQVersion) }
        group.get("cluster-name") { _, _ in try await view.read { Name(name: $0.clusterName) } }
        group.put("cluster-name") { request, context in
            try Parameters.checkPermission(to: Topology.clusterNameParameter, context.principal)
            let name = try await request.json(context).text(of: "name")
            return try await Parameters(view: view).put(Topology.clusterNameParameter, .string(name), context.principal)
        }
        group.get("auth") { _, _ in LoginSettings(oauth_enabled: isOAuthEnabled) }
        // Warren has no UI extensions or deprecated features.
        for path in ["extensions", "deprecated-features", "deprecated-features/used"] {
            group.get(RouterPath(path)) { _, _ in [String]() }
        }
        group.get("aliveness-test/:vhost") { _, context in
            try await view.withChannel(to: try context.part("vhost"), context) { channel in
                let queue = "aliveness-test"
                try await channel.ask { $0.declare(QueueRequest(queue, durable: false), $1) }
                _ = try await channel.publish(
                    Bytes("test_message"), to: "", key: queue, properties: BasicProperties().encoded())
                guard try await !channel.ask({ $0.take(from: queue, $1) }).isEmpty
                else {
                    throw HTTPError(
                        .serviceUnavailable, message: "the test message was published but not received from its queue")
                }
                try await channel.settle(.settle)
                return Status()
            }
        }
    }
}
