import AMQP
import AMQP10
import Primitives
import Topology

extension Operations {
    /// Starts consuming from a queue or a stream, if the user may read it. The answer comes before the first delivery.
    ///
    /// With the argument `x-stream-offset`, a consumer of a queue that keeps a history reads that history instead.
    package func subscribe(
        to name: String, _ options: SubscriptionOptions, for subscriber: any Subscriber,
        _ answer: @escaping Answer<Subscription>
    ) {
        subscribe(to: name, options, for: subscriber, retry: TakeoverRetry(), answer)
    }

    /// Whether a node became unreachable so recently that queues still protect its consumers from takeover.
    private var isTakeoverPending: Bool {
        gateway.messaging.unreachableSince.values.contains { gateway.now - $0 < TakeoverRetry.limit }
    }

    private func subscribe(
        to name: String, _ options: SubscriptionOptions, for subscriber: any Subscriber, retry: TakeoverRetry,
        _ answer: @escaping Answer<Subscription>
    ) {
        // A queue answers `forbidden` only because of an exclusive consumer.
        let onAttached: Answer<Subscription> = { result in
            guard case .failure(.forbidden) = result, !retry.isExhausted, isTakeoverPending else {
                return answer(result)
            }
            retry.schedule(for: self) { subscribe(to: name, options, for: subscriber, retry: $0, answer) }
        }
        withQueue(name, .read, answer) { record, ifGone throws(Refusal) in
            guard let channel else { throw .invalid("consuming requires a channel") }
            let asksForOffset = options.arguments[StreamArguments.offsetName] != nil
            guard record.type == .stream || (asksForOffset && hasStreamLog(record)) else {
                // The policy may be so new that this node lacks it, and the consumer would then take live messages.
                if asksForOffset && topology.isEnabled(.streams) { try requireCurrentMetadata() }
                return try channel.subscriptions.subscribe(
                    to: record, try options.forQueue(), for: subscriber, onAttached, ifGone: ifGone)
            }
            let arguments = try StreamArguments(options, for: record, now: gateway.node.clusterTime)
            read(name, from: arguments.position) { result in
                switch result {
                case .success(let cursor):
                    channel.subscriptions.subscribe(to: cursor, arguments.filter, options, for: subscriber, answer)
                case .failure(let refusal): answer(.failure(refusal))
                }
            }
        }
    }
}

extension SubscriptionOptions {
    /// The options without the stream arguments of an AMQP 1.0 link, which a queue would only keep in memory.
    ///
    /// - Throws: if there is a filter, because the consumer would take messages that it has excluded.
    fileprivate func forQueue() throws(Refusal) -> SubscriptionOptions {
        guard filter.isEmpty else { throw .unsupported("property filters and SQL filters work only on a stream") }
        guard readsAMQP10 else { return self }
        var options = self
        for name in [StreamArguments.offsetName, "x-stream-filter", "x-stream-match-unfiltered"] {
            options.arguments[name] = nil
        }
        return options
    }
}
