package import AMQP
package import Primitives
import Topology

// A super stream is a direct exchange whose bindings lead to its partitions, which are streams, and give their order.
extension Operations {
    private static let markerArgument = "x-super-stream"
    private static let orderArgument = "x-stream-partition-order"

    /// Creates a super stream. The steps are not atomic, but a repeated request completes one that was interrupted.
    ///
    /// - Parameters:
    ///   - arguments: the queue arguments of each partition, such as `x-max-age`.
    ///   - answer: gets false if the super stream existed already.
    package func declareSuperStream(
        _ name: String, partitions: [String], bindingKeys: [String], arguments: FieldTable,
        _ answer: @escaping Answer<Bool>
    ) {
        attempt(answer) { () throws(Refusal) in
            try checkSuperStream(name, partitions: partitions, bindingKeys: bindingKeys)
            try requireCurrentMetadata()
            let existing = topology.exchange(name, vhost: vhost)
            var arguments = arguments
            if arguments["x-queue-leader-locator"] == nil { arguments["x-queue-leader-locator"] = "balanced" }
            let partitionArguments = arguments
            let indices = partitions.indices
            let bindAll = {
                forEach(indices, answer) { index, done in
                    bind(
                        Binding(
                            vhost: vhost, source: name, destination: .queue(partitions[index]),
                            routingKey: Bytes(bindingKeys[index]),
                            arguments: [Operations.orderArgument: .int(Int64(index))]), done)
                } then: {
                    answer(.success(existing == nil))
                }
            }
            if let existing {
                guard existing.arguments[Operations.markerArgument] != nil else {
                    throw .conflict("\(TopologyResource.exchange(name, vhost: vhost)) is not a super stream")
                }
                // The exchange is created after the last partition, so only bindings can be missing.
                let boundStreams = streams(boundTo: name).map(\.stream)
                let lacksBindings =
                    boundStreams.count < partitions.count && partitions.starts(with: boundStreams)
                    && partitions.allSatisfy { topology.queue($0, vhost: vhost)?.type == .stream }
                return lacksBindings ? bindAll() : answer(.success(false))
            }
            let exchange = ExchangeRequest(
                name, type: "direct", durable: true, autoDelete: false, isInternal: false,
                arguments: [Operations.markerArgument: true])
            forEach(indices, answer) { index, done in
                declareStream(partitions[index], arguments: partitionArguments) { done($0.map { _ in }) }
            } then: {
                declare(exchange) { result in
                    if case .failure(let refusal) = result { answer(.failure(refusal)) } else { bindAll() }
                }
            }
        }
    }

    /// Checks everything that could fail a later step, so that a refused request creates nothing.
    private func checkSuperStream(_ name: String, partitions: [String], bindingKeys: [String]) throws(Refusal) {
        let limit = gateway.configuration.stream.maxSuperStreamPartitions
        guard !partitions.isEmpty, partitions.count <= limit, partitions.count == bindingKeys.count else {
            throw .invalid("a super stream needs 1 to \(limit) partitions, and one binding key for each")
        }
        guard Set(partitions).count == partitions.count else { throw .invalid("a partition is named twice") }
        guard (1...255).contains(name.utf8.count), bindingKeys.allSatisfy({ $0.utf8.count <= 255 }) else {
            throw .invalid("the name and the binding keys of a super stream must not be longer than 255 bytes")
        }
        try Operations.checkNotReserved("exchange", name)
        for kind in [PermissionKind.configure, .read] { try access.check(kind, exchange: name) }
        for partition in partitions { try QueueRequest.check(name: partition, vhost: vhost) }
        try access.check([.configure, .write], queues: partitions)
        for partition in partitions {
            guard topology.queue(partition, vhost: vhost)?.type ?? .stream == .stream else {
                throw .conflict("\(TopologyResource.queue(partition, vhost: vhost)) is not a stream")
            }
        }
    }

    /// Deletes the partitions of a super stream, and then its exchange.
    package func deleteSuperStream(_ name: String, _ answer: @escaping Answer<Void>) {
        attempt(answer) { () throws(Refusal) in
            try access.check(.configure, exchange: name)
            try requireCurrentMetadata()
            guard topology.exchange(name, vhost: vhost)?.arguments[Operations.markerArgument] != nil else {
                throw .notFound("no super stream '\(name)' in vhost '\(vhost)'")
            }
            let partitions = streams(boundTo: name).map(\.stream)
            try access.check([.configure], queues: partitions)
            forEach(partitions.indices, answer) { index, done in
                deleteStream(partitions[index]) { result in
                    if case .failure(.notFound) = result { done(.success(())) } else { done(result) }
                }
            } then: {
                deleteExchange(name, ifUnused: false, answer)
            }
        }
    }

    /// Lists the partitions of a super stream in their order, if the user may read or write it.
    package func partitions(of name: String, _ answer: @escaping Answer<[String]>) {
        attempt(answer) { () throws(Refusal) in
            try access.check(access.bestPermission(of: [.write, .read], .exchange, name) ?? .read, exchange: name)
            answer(.success(try currentPartitions(of: name).map(\.stream)))
        }
    }

    /// Lists the partitions of a super stream that a routing key leads to, if the user may write to it.
    package func route(_ key: String, in name: String, _ answer: @escaping Answer<[String]>) {
        attempt(answer) { () throws(Refusal) in
            try access.check(.write, exchange: name)
            let key = Bytes(key)
            answer(.success(try currentPartitions(of: name).filter { $0.key == key }.map(\.stream)))
        }
    }

    /// Clients cache the answer, so an incomplete list from outdated metadata would misroute their messages.
    private func currentPartitions(of name: String) throws(Refusal) -> [(stream: String, key: Bytes)] {
        try requireCurrentMetadata()
        guard topology.exchange(name, vhost: vhost) != nil else { throw .missing(.exchange(name, vhost: vhost)) }
        return streams(boundTo: name)
    }

    /// The streams that are bound to an exchange, in the order of their partitions.
    package func streams(boundTo name: String) -> [(stream: String, key: Bytes)] {
        var boundPartitions: [(order: Int64, stream: String, key: Bytes)] = []
        for binding in topology.bindings(source: name, vhost: vhost) {
            guard case .queue(let stream) = binding.destination, topology.queue(stream, vhost: vhost)?.type == .stream
            else { continue }
            switch binding.arguments[Operations.orderArgument] {
            case .int(let order)?: boundPartitions.append((order, stream, binding.routingKey))
            case .string(let order)?: boundPartitions.append((Int64(order) ?? .max, stream, binding.routingKey))
            default: boundPartitions.append((.max, stream, binding.routingKey))
            }
        }
        return boundPartitions.sorted { ($0.order, $0.stream) < ($1.order, $1.stream) }.map { ($0.stream, $0.key) }
    }

    private func forEach<Value>(
        _ indices: Range<Int>, _ answer: @escaping Answer<Value>,
        _ step: @escaping (Int, @escaping Answer<Void>) -> Void, then done: @escaping () -> Void
    ) {
        guard let index = indices.first else { return done() }
        step(index) { result in
            if case .failure(let refusal) = result { return answer(.failure(refusal)) }
            forEach(index + 1..<indices.upperBound, answer, step, then: done)
        }
    }
}
