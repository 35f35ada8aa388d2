package import Primitives
package import Topology

// Checks and lookups that link-based protocols, such as AMQP 1.0, run once before a link's first message.
extension Operations {
    /// Succeeds if the user may publish to an exchange, and the exchange exists. For the default exchange, the queue or
    /// the requester that the key names must exist too.
    ///
    /// - Parameter key: nil if each message has its own.
    package func checkPublishing(to exchange: String, key: String?, _ answer: @escaping Answer<Void>) {
        redeclaringIfMissing(answer) { checkDestination(exchange, key: key, $0) }
    }

    private func checkDestination(_ exchange: String, key: String?, _ answer: @escaping Answer<Void>) {
        attempt(answer) { () throws(Refusal) in
            let name = access.normalizedName(exchange: exchange)
            try access.check(.write, exchange: name)
            if !name.isEmpty {
                guard let record = topology.exchange(name, vhost: vhost) else {
                    throw .missing(.exchange(name, vhost: vhost))
                }
                guard !record.isInternal else {
                    throw .reserved("cannot publish to internal exchange '\(name)' in vhost '\(vhost)'")
                }
                if let key { try access.check(.write, key: key, of: record) }
            } else if let key, ReplyAddress(name: key) == nil,
                !access.hasQueue(named: access.normalizedName(queue: key))
            {
                throw .missing(.queue(key, vhost: vhost))
            }
            answer(.success(()))
        }
    }

    /// Declares a durable queue, unless one of that name exists with whatever arguments.
    package func declareIfMissing(queue name: String, _ answer: @escaping Answer<Void>) {
        attempt(answer) { () throws(Refusal) in
            guard let existing = topology.queue(name, vhost: vhost) else {
                return declare(QueueRequest(name, durable: true)) { result in
                    // The queue may have been declared differently through another node, and is usable anyway.
                    answer(access.hasQueue(named: name) ? .success(()) : result.map { _ in })
                }
            }
            if !existing.isTransient { try requireCurrentMetadata() }
            answer(.success(()))
        }
    }

    /// Lists the bindings between an exchange and a destination that have this key.
    package func findBindings(
        from source: String, to destination: BindingDestination, key: Bytes, _ answer: @escaping Answer<[Binding]>
    ) {
        attempt(answer) { () throws(Refusal) in
            try access.checkAny(source, .exchange(source, vhost: vhost))
            try requireCurrentMetadata()
            let bindings = topology.bindings(destination: destination, vhost: vhost)
            answer(.success(bindings.filter { $0.source == source && $0.routingKey == key }))
        }
    }

    /// Shows ready messages of a queue without taking them, if the user may read it.
    package func browse(_ name: String, skipping skipped: Int, count: Int, _ answer: @escaping Answer<[PeekedMessage]>)
    {
        withQueue(name, .read, answer) { record, ifGone throws(Refusal) in
            try Operations.checkNotStream(record, for: "browsing")
            gateway.peek(at: record, skipping: skipped, count: count) { peekedMessages in
                guard isAwaited() else { return }
                if let peekedMessages { answer(.success(peekedMessages)) } else { ifGone() }
            }
        }
    }
}
