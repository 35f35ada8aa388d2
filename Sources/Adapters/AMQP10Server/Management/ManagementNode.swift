import AMQP
import AMQP10
import Gateway
import Messages
import Primitives
import QuorumQueue
import Topology

/// Executes one request to `/management`, with the paths and bodies that RabbitMQ's clients use.
struct ManagementNode {
    let operations: Operations
    let gatewayConnection: GatewayConnection
    let answer: Operations.Answer<ManagementResponse>

    func execute(_ request: ManagementRequest) {
        do { try dispatch(request) } catch { answer(.failure(error)) }
    }

    private func dispatch(_ request: ManagementRequest) throws(Refusal) {
        let pathAndQuery = request.target.split(separator: "?", maxSplits: 1, omittingEmptySubsequences: false)
        let path = pathAndQuery[0].split(separator: "/", omittingEmptySubsequences: false).dropFirst().map(String.init)
        switch (request.method, path.first, path.count) {
        case ("PUT", "queues", 2): try declareQueue(try name(path[1]), request)
        case ("GET", "queues", 2): findQueue(try name(path[1]))
        case ("DELETE", "queues", 2):
            operations.deleteQueue(try name(path[1]), [], respond { ManagementNode.count($0 ?? 0) })
        case ("DELETE", "queues", 3) where path[2] == "messages":
            operations.perform(.purge, on: try name(path[1]), respond(ManagementNode.count))
        case ("PUT", "exchanges", 2):
            let exchange = ExchangeRequest(
                try name(path[1]), type: try request.text("type") ?? "direct",
                durable: try request.flag("durable", default: true),
                autoDelete: try request.flag("auto_delete", default: false),
                isInternal: try request.flag("internal", default: false), arguments: try request.arguments())
            operations.declare(exchange, noContent)
        case ("DELETE", "exchanges", 2): operations.deleteExchange(try name(path[1]), ifUnused: false, noContent)
        case ("POST", "bindings", 1): try bind(request)
        case ("GET", "bindings", 1):
            try listBindings(try parameters(pathAndQuery.count > 1 ? pathAndQuery[1] : "", separator: "&"))
        case ("DELETE", "bindings", 2): try unbind(try parameters(path[1][...], separator: ";"))
        case ("PUT", "auth", 2) where path[1] == "tokens": try renewToken(request.body)
        default: throw .invalid("unknown request '\(request.method.prefix(20)) \(request.target.prefix(200))'")
        }
    }

    private func name(_ segment: some StringProtocol, isQuery: Bool = false) throws(Refusal) -> String {
        guard let name = String(percentEncoded: segment.utf8, isQuery: isQuery), name.utf8.count <= 255 else {
            throw .invalid("a name in a path must be percent-encoded UTF-8 of at most 255 bytes")
        }
        return name
    }

    private func respond<Value>(_ make: @escaping (Value) -> ManagementResponse) -> Operations.Answer<Value> {
        { answer($0.map(make)) }
    }

    private var noContent: Operations.Answer<Void> { respond { ManagementResponse(204) } }

    private static func count(_ messages: UInt64) -> ManagementResponse {
        ManagementResponse(200, .object(["message_count": .ulong(messages)]))
    }

    private func renewToken(_ body: AMQP10Value) throws(Refusal) {
        let token: [UInt8]? =
            if case .binary(let bytes) = body { bytes.toArray() } else { body.text.map { Array($0.utf8) } }
        guard let token else { throw .invalid("the body must be the token, as a binary value") }
        gatewayConnection.renewCredentials(secret: token) { refusal in
            answer(.success(refusal.map { ManagementResponse(401, .string($0.text)) } ?? ManagementResponse(204)))
        }
    }

    // MARK: Queues

    private func declareQueue(_ name: String, _ request: ManagementRequest) throws(Refusal) {
        let queue = QueueRequest(
            name, durable: try request.flag("durable", default: true),
            exclusive: try request.flag("exclusive", default: false),
            autoDelete: try request.flag("auto_delete", default: false), arguments: try request.arguments())
        operations.declare(queue, respond { ManagementResponse($0.isNew ? 201 : 200, describe($0)) })
    }

    private func findQueue(_ name: String) {
        guard ReplyAddress(name: name) != nil else {
            return operations.findQueue(name, respond { ManagementResponse(200, describe($0)) })
        }
        // A responder checks whether its direct reply-to requester is still connected.
        gatewayConnection.gateway.replies.findRequester(name) { isConnected in
            guard isConnected else { return answer(.failure(.missing(.queue(name, vhost: gatewayConnection.vhost)))) }
            let queue = AMQP10Value.object([
                "name": .string(name), "vhost": .string(gatewayConnection.vhost), "durable": .boolean(false),
                "auto_delete": .boolean(true), "exclusive": .boolean(true), "type": .string("volatile"),
                "arguments": .map([]), "message_count": .ulong(0), "consumer_count": .uint(1),
            ])
            answer(.success(ManagementResponse(200, queue)))
        }
    }

    private func describe(_ queue: DeclaredQueue) -> AMQP10Value {
        let record = queue.record
        let node = gatewayConnection.gateway.node
        func name(_ id: NodeID) -> AMQP10Value? { node.topology.node(id).map { .string($0.name) } }
        // A new queue has no leader yet, so report its preferred leader.
        let preferredLeader: NodeID =
            switch record.placement {
            case .quorum(_, let preferred): preferred
            case .transient(let owner, _, _): owner
            }
        let replicas = record.isTransient ? [preferredLeader] : record.members
        return .object([
            "name": .string(record.name), "vhost": .string(record.vhost), "durable": .boolean(record.durable),
            "auto_delete": .boolean(record.autoDelete), "exclusive": .boolean(record.isExclusive),
            "type": .string(record.effectiveType.rawValue), "arguments": AMQP10Value(FieldTable(record.arguments)),
            "leader": name(queue.leader ?? preferredLeader),
            "replicas": .array(replicas.compactMap(name)),
            "message_count": .ulong(queue.counts.ready),
            "consumer_count": .uint(UInt32(clamping: queue.counts.consumers)),
        ])
    }

    // MARK: Bindings

    private func bind(_ request: ManagementRequest) throws(Refusal) {
        let queue = try request.text("destination_queue")
        let exchange = try request.text("destination_exchange")
        let destination = queue.map(BindingDestination.queue) ?? exchange.map(BindingDestination.exchange)
        guard let source = try request.text("source"), let destination else {
            throw .invalid("a binding needs 'source', and 'destination_queue' or 'destination_exchange'")
        }
        let binding = Binding(
            vhost: gatewayConnection.vhost, source: source, destination: destination,
            routingKey: try request.text("binding_key") ?? "", arguments: TopologyArguments(try request.arguments()))
        operations.bind(binding, noContent)
    }

    private func listBindings(_ parameters: [String: String]) throws(Refusal) {
        let requestedBinding = try binding(parameters)
        operations.findBindings(
            from: requestedBinding.source, to: requestedBinding.destination, key: requestedBinding.routingKey,
            respond { ManagementResponse(200, .list($0.map(\.managementValue))) })
    }

    /// A binding that does not exist counts as removed.
    private func unbind(_ parameters: [String: String]) throws(Refusal) {
        let requestedBinding = try binding(parameters)
        let digest = parameters["args"] ?? ""
        guard !digest.isEmpty else { return operations.unbind(requestedBinding, noContent) }
        operations.findBindings(
            from: requestedBinding.source, to: requestedBinding.destination, key: requestedBinding.routingKey
        ) { result in
            guard let binding = try? result.get().first(where: { $0.argumentsDigest == digest }) else {
                return noContent(result.map { _ in })
            }
            operations.unbind(binding, noContent)
        }
    }

    private func parameters(_ text: Substring, separator: Character) throws(Refusal) -> [String: String] {
        var parameters: [String: String] = [:]
        for parameter in text.split(separator: separator) {
            let parts = parameter.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            parameters[String(parts[0])] = try name(parts.count > 1 ? parts[1] : "", isQuery: separator == "&")
        }
        return parameters
    }

    private func binding(_ parameters: [String: String]) throws(Refusal) -> Binding {
        let destination =
            parameters["dstq"].map(BindingDestination.queue) ?? parameters["dste"].map(BindingDestination.exchange)
        guard let source = parameters["src"], let destination, let key = parameters["key"] else {
            throw .invalid("the path must name 'src', 'key', and 'dstq' or 'dste'")
        }
        return Binding(vhost: gatewayConnection.vhost, source: source, destination: destination, routingKey: key)
    }
}

extension Binding {
    /// Distinguishes bindings that differ only in their arguments; empty without arguments.
    fileprivate var argumentsDigest: String {
        let table = FieldTable(arguments)
        guard !table.isEmpty else { return "" }
        var writer = ByteWriter()
        writer.writeFieldTable(table)
        return String(writer.withUnsafeBytes { StableHash.hash($0) }, radix: 16)
    }

    fileprivate var managementValue: AMQP10Value {
        let isQueue = if case .queue = destination { true } else { false }
        let key = String(decoding: routingKey)
        let name = AMQP10Value.string(destination.name)
        let location =
            "/bindings/src=\(source.percentEncoded);\(isQueue ? "dstq" : "dste")=\(destination.name.percentEncoded)"
            + ";key=\(key.percentEncoded);args=\(argumentsDigest)"
        return .object([
            "source": .string(source), "destination_queue": isQueue ? name : nil,
            "destination_exchange": isQueue ? nil : name, "binding_key": .string(key),
            "arguments": AMQP10Value(FieldTable(arguments)), "location": .string(location),
        ])
    }
}
