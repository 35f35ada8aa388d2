import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import Primitives
import Topology

/// `/api/bindings/VHOST/e/SOURCE/q/QUEUE` (or `e/EXCHANGE`): lists, creates and deletes the bindings of such a pair.
struct BindingChanges {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        let pair = group.group("bindings/:vhost/e/:source/:kind/:destination")
        pair.get { _, context in
            let path = try BindingPath(context)
            let topology = try await view.virtualHostFilter(context).topology
            return path.bindings(topology)
        }
        pair.get(":key") { _, context in
            let path = try BindingPath(context)
            let key = try context.part("key")
            let topology = try await view.virtualHost(context).topology
            let bindings = path.bindings(topology)
            guard let index = bindings.index(ofKey: key) else { throw HTTPError(.notFound) }
            return bindings[index]
        }
        pair.post { request, context in
            try await bind(try BindingPath(context), try await request.exactJSON(context), context)
        }
        pair.delete(":key") { _, context in
            try await unbind(try BindingPath(context), try context.part("key"), context.principal)
        }
    }

    private struct BindingPath: Sendable {
        var vhost: String
        var source: String
        var destination: BindingDestination

        init(_ context: ManagementContext) throws {
            vhost = try context.part("vhost")
            source = Exchanges.name(try context.name("source"))
            let name = try context.name("destination")
            switch try context.part("kind") {
            case "q": destination = .queue(name)
            case "e": destination = .exchange(name)
            default: throw HTTPError(.notFound)
            }
        }

        func explicitBindings(_ topology: Topology) -> [Binding] {
            topology.bindings(destination: destination, vhost: vhost).filter { $0.source.hasSameBytes(as: source) }
        }

        func bindings(_ topology: Topology) -> [BindingView] {
            if source.isEmpty, case .queue(let name) = destination, let queue = topology.queue(name, vhost: vhost) {
                return [BindingView(implicit: queue)]
            }
            return explicitBindings(topology).map { BindingView($0) }
        }
    }

    private func bind(_ path: BindingPath, _ body: JSON, _ context: ManagementContext) async throws -> Response {
        let argumentsJSON = body["arguments"] ?? .null
        guard let arguments = argumentsJSON.fieldTable, argumentsJSON.hasValidKeyLengths else {
            throw HTTPError(.badRequest, message: "'arguments' must be an object with keys of at most 255 bytes")
        }
        let key = body["routing_key"] == nil ? "" : try body.name(of: "routing_key")
        let binding = Binding(
            vhost: path.vhost, source: path.source, destination: path.destination, routingKey: key,
            arguments: TopologyArguments(arguments))
        try await view.withChannel(to: path.vhost, context) { try await $0.ask { $0.bind(binding, $1) } }
        let newView = BindingView(binding)
        var response = Response(status: .created)
        response.headers[.location] = "\(newView.destination.percentEncoded)/\(newView.properties_key.percentEncoded)"
        return response
    }

    /// Unbinds with the stored binding, because some argument types do not survive a round trip through JSON.
    private func unbind(_ path: BindingPath, _ key: String, _ principal: Principal) async throws -> Response {
        try await view.runOperation(in: path.vhost, for: principal) {
            (operations, broker, answer: @escaping Operations.Answer<Void>) in
            let bindings = path.explicitBindings(broker.topology)
            guard let index = bindings.map({ BindingView($0) }).index(ofKey: key) else { throw HTTPError(.notFound) }
            operations.unbind(bindings[index]) { result in
                // Another connection's exclusive queue is reported as a permission error.
                if case .failure(.locked(let text)) = result {
                    answer(.failure(.forbidden(text)))
                } else {
                    answer(result)
                }
            }
        }
        return .changed(isNew: false)
    }
}
