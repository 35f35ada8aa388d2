import Messages
import Primitives
import QueueClient
import QuorumQueue
import Replication

/// Finds message bodies in cached entries, and requests disk reads for the others.
struct QueueBodies: MessageBodySource {
    let queue: HostedQueue

    mutating func bodies(of delivery: Delivery) -> MessageBodies? {
        guard let entry = queue.replica.entry(at: delivery.index) else {
            queue.replica.prefetch(from: delivery.index)
            return nil
        }
        let bodies = MessageBodies(delivery.ordinals, of: queue.table(of: entry), in: entry.bodies)
        guard !queue.machine.annotations.isEmpty, let bodies else { return bodies }
        return annotated(bodies, from: Position(index: delivery.index, ordinal: Int(delivery.firstOrdinal)))
    }

    func isGone(_ delivery: Delivery) -> Bool { queue.replica.isGone(delivery.index) }

    /// Adds the annotations that consumers have given the messages, so that every reader sees them.
    private func annotated(_ bodies: MessageBodies, from first: Position) -> MessageBodies {
        let all = bodies.indices.map { queue.machine.annotations[first.advanced(by: $0)] }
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
