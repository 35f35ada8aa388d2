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
        redeclaringIfMissing(answer) { answer in
            subscribe(to: name, options, for: subscriber, retry: TakeoverRetry()) { result in
                if case .success(let subscription) = result {
                    updateRecentDeclarations { $0.forget(.queue(subscription.queue)) }
                }
                answer(result)
            }
        }
    }

    /// Whether a node became unreachable so recently that queues still protect its consumers from takeover.
    private var isTakeoverPending: Bool {
        gateway.messaging.unreachableSince.values.contains { gateway.now - $0 < gateway.configuration.takeoverTimeout }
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
                try checkQueueConsumer(options, of: record)
                return try channel.subscriptions.subscribe(
                    to: record, options, for: subscriber, onAttached, ifGone: ifGone)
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

    /// Refuses the options of a stream's reader, who expects the messages to stay, or has excluded some of them.
    private func checkQueueConsumer(_ options: SubscriptionOptions, of queue: QueueRecord) throws(Refusal) {
        guard options.filter.isEmpty else {
            throw .unsupported("property filters and SQL filters work only on a stream")
        }
        guard let name = StreamArguments.names.first(where: { options.arguments[$0] != nil }) else { return }
        // A policy that keeps a history may be so new that this node lacks it.
        try requireCurrentMetadata()
        let reason =
            hasStreamLog(queue)
            ? "its history is read only with '\(StreamArguments.offsetName)'" : "it is not a stream, and has no history"
        throw .invalid("invalid arg '\(name)' for \(TopologyResource.queue(queue.name, vhost: vhost)): \(reason)")
    }
}
