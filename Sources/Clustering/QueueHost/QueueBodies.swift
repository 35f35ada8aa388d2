import LogStore
import Messages
import Primitives
import QueueClient
import QuorumQueue
import Replication

/// Finds message bodies in cached entries, and requests disk reads for the others.
struct QueueBodies: MessageBodySource {
    /// The number of waiting deliveries that one read of single bodies may serve.
    private static let batchLimit = 512
    /// Command headers up to this length are cheaper to parse again than to cache.
    private static let uncachedHeadersLimit = 256

    let queue: HostedQueue
    let leadership: QueueLeadership

    mutating func bodies(of delivery: Delivery) -> MessageBodies? {
        let cached = queue.replica.cachedEntry(at: delivery.index)
        let bodies = if let cached { slice(delivery, of: cached) } else { prefetchedBodies(delivery) }
        guard !queue.machine.backlog.annotations.isEmpty, let bodies else { return bodies }
        return annotated(bodies, from: Position(index: delivery.index, ordinal: Int(delivery.firstOrdinal)))
    }

    func isGone(_ delivery: Delivery) -> Bool { queue.replica.isGone(delivery.index) }

    func prefetch(_ waiting: Ring<Delivery>, for gateway: GatewayID) {
        let replica = queue.replica
        guard let first = waiting.first, !replica.isPrefetching(for: gateway), replica.entry(at: first.index) == nil
        else { return }
        if leadership.readAheadWaste.prefersWholeEntries(queue.service.configuration) {
            return leadership.readAheadWaste.readEntries(bytes: replica.prefetch(from: first.index))
        }
        let uncachedDeliveries = waiting.prefix(Self.batchLimit).filter { replica.entry(at: $0.index) == nil }
        replica.prefetch(uncachedDeliveries.map(\.bodyRange), for: gateway, parser: Self.layout)
    }

    private func prefetchedBodies(_ delivery: Delivery) -> MessageBodies? {
        if let entry = queue.replica.entry(at: delivery.index) {
            let bodies = slice(delivery, of: entry)
            leadership.readAheadWaste.recordEntryDelivery(
                messages: Int(delivery.count), bytes: bodies?.bytes.count ?? 0)
            return bodies
        }
        let gateway = delivery.consumer.session.gateway
        guard let run = queue.replica.bodies(delivery.bodyRange, for: gateway) else { return nil }
        leadership.readAheadWaste.recordSingleBodyDelivery(bytes: run.bytes.count)
        return run.messageBodies
    }

    @inline(__always)
    private func slice(_ delivery: Delivery, of entry: Entry) -> MessageBodies? {
        if entry.header.headersLength > Self.uncachedHeadersLimit {
            // The queue caches only one entry's message table, so use the layout cache for out-of-order deliveries.
            guard entry.index >= leadership.newestDeliveredIndex else { return slice(delivery, ofEarlier: entry) }
            leadership.newestDeliveredIndex = entry.index
        }
        return MessageBodies(delivery.ordinals, of: queue.table(of: entry), in: entry.bodies)
    }

    private func slice(_ delivery: Delivery, ofEarlier entry: Entry) -> MessageBodies? {
        let layout = queue.replica.layout(of: entry, parser: Self.layout)
        guard let range = layout.range(of: delivery.ordinals), range.upperBound <= entry.bytes.count else { return nil }
        return layout.run(delivery.ordinals, bytes: entry.bytes[range]).messageBodies
    }

    static func layout(headers: Bytes, bodiesLength: Int) -> BodyLayout {
        let table = MessageTable(headers: headers, bodiesLength: bodiesLength)
        var layout = BodyLayout(headersLength: headers.count, capacity: table.count)
        for ordinal in 0..<table.count {
            if let body = table[ordinal] { layout.append(end: body.range.upperBound, checksum: body.checksum) }
        }
        return layout
    }

    /// Adds the annotations that consumers have given the messages, so that every reader sees them.
    private func annotated(_ bodies: MessageBodies, from first: Position) -> MessageBodies {
        let all = bodies.indices.map { queue.machine.backlog.annotations[first.advanced(by: $0)] }
        guard all.contains(where: { $0 != nil }) else { return bodies }
        var writer = ByteWriter(capacity: bodies.bytes.count + 256)
        var lengths: [Int] = []
        for (body, annotations) in zip(bodies, all) {
            let start = writer.count
            body.withUnsafeBytes { bytes in
                guard let annotations, let envelope = try? MessageView(bytes) else { return writer.write(bytes) }
                envelope.append(annotatedWith: annotations.map { ($0.key, $0.value) }, to: &writer)
            }
            lengths.append(writer.count - start)
        }
        return MessageBodies(writer.take(), lengths: lengths)
    }
}

extension Delivery {
    fileprivate var bodyRange: BodyRange { BodyRange(index: index, ordinals: ordinals) }
}

extension BodyRun {
    fileprivate var messageBodies: MessageBodies {
        lengths.isEmpty ? MessageBodies(bytes) : MessageBodies(bytes, lengths: lengths)
    }
}
