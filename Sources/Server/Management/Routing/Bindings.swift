import Gateway
import GatewayHost
import Hummingbird
package import ManagementFormat
import Primitives
package import Topology

/// `/api/bindings`, and the bindings of one queue or exchange. As in RabbitMQ these lists are filters: they are empty
/// where the queue, the exchange or its virtual host does not exist.
struct Bindings {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("bindings") { request, context in
            let principal = context.principal
            let topology = try await view.read { $0.topology }
            return topology.virtualHosts.filter { principal.sees(vhost: $0.name, in: topology) }
                .flatMap { Bindings.all(in: $0.name, topology, for: request) }
        }
        group.get("bindings/:vhost") { request, context in
            let (vhost, topology) = try await view.virtualHost(context)
            return Bindings.all(in: vhost, topology, for: request)
        }
        group.get("queues/:vhost/:name/bindings") { _, context in
            let (vhost, topology) = try await view.virtualHostFilter(context)
            let name = try context.part("name")
            guard let queue = topology.queue(name, vhost: vhost) else { return [BindingView]() }
            return [BindingView(implicit: queue)]
                + topology.bindings(destination: .queue(name), vhost: vhost).map { BindingView($0) }
        }
        addExchangeRoutes(to: group)
    }

    private func addExchangeRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("exchanges/:vhost/:name/bindings/source") { _, context in
            let (vhost, topology) = try await view.virtualHostFilter(context)
            let name = Exchanges.name(try context.part("name"))
            return name.isEmpty
                ? Bindings.implicit(in: vhost, topology)
                : topology.bindings(source: name, vhost: vhost).map { BindingView($0) }
        }
        group.get("exchanges/:vhost/:name/bindings/destination") { _, context in
            let (vhost, topology) = try await view.virtualHostFilter(context)
            let name = Exchanges.name(try context.part("name"))
            return topology.bindings(destination: .exchange(name), vhost: vhost).map { BindingView($0) }
        }
    }

    /// The bindings of a virtual host, starting with the default exchange's implicit ones, unless `?implicit=false`.
    private static func all(in vhost: String, _ topology: Topology, for request: Request) -> [BindingView] {
        let first = request.query["implicit"] == "false" ? [] : implicit(in: vhost, topology)
        return first + topology.bindings(vhost: vhost).map { BindingView($0) }
    }

    /// Every queue except the delay queue is bound to the default exchange.
    private static func implicit(in vhost: String, _ topology: Topology) -> [BindingView] {
        topology.queues(vhost: vhost).filter { !$0.isDelayQueue }.map { BindingView(implicit: $0) }
    }
}

/// A binding in RabbitMQ's JSON.
package struct BindingView: ResponseEncodable, Sendable {
    package var source: String
    package var vhost: String
    package var destination: String
    package var destination_type: String
    package var routing_key: String
    package var arguments: JSON
    /// Identifies the binding among those with the same source and destination.
    package var properties_key: String

    package init(_ binding: Binding) {
        source = binding.source
        vhost = binding.vhost
        destination = binding.destination.name
        if case .exchange = binding.destination { destination_type = "exchange" } else { destination_type = "queue" }
        routing_key = String(decoding: binding.routingKey)
        arguments = JSON(binding.arguments)
        properties_key = BindingView.key(routing_key, arguments, isEmpty: binding.arguments.isEmpty)
    }

    /// The binding that every queue has to the default exchange.
    package init(implicit queue: QueueRecord) {
        source = ""
        vhost = queue.vhost
        destination = queue.name
        destination_type = "queue"
        routing_key = queue.name
        arguments = .object([:])
        properties_key = BindingView.key(routing_key, arguments, isEmpty: true)
    }

    /// Builds RabbitMQ's `properties_key`: the escaped routing key, then `~` and a checksum if there are arguments. An
    /// empty result becomes `~`. A `~` in the routing key is escaped.
    private static func key(_ routingKey: String, _ arguments: JSON, isEmpty: Bool) -> String {
        let key = routingKey.percentEncoded.replacing("~", with: "%7E").replacing("%20", with: "+")
        guard isEmpty else {
            let text = Array(arguments.description.utf8)
            let checksum = text.withUnsafeBytes { CRC32C.checksum($0) }
            return key + "~" + String(checksum, radix: 16)
        }
        return key.isEmpty ? "~" : key
    }
}

extension [BindingView] {
    /// The index of the binding that a `properties_key` names. Tools escape the key or put it into the path as it is,
    /// or send the routing key itself.
    func index(ofKey key: String) -> Int? {
        if let exact = firstIndex(where: { $0.properties_key.hasSameBytes(as: key) }) { return exact }
        func parts(_ key: String) -> [Bytes] {
            key.split(separator: "~", omittingEmptySubsequences: false).map {
                Bytes(String($0.replacing("+", with: " ")).unescaped)
            }
        }
        let keyParts = parts(key)
        return firstIndex { parts($0.properties_key) == keyParts }
            ?? firstIndex { $0.properties_key.unescaped.hasSameBytes(as: key) }
            ?? firstIndex { $0.arguments == [:] && $0.routing_key.hasSameBytes(as: key) }
    }
}
