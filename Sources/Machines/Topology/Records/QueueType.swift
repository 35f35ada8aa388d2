import HashTreeCollections
import Primitives

/// The supported RabbitMQ queue types. A durable queue is replicated whatever its type; the type determines the
/// behaviour that clients see.
package enum QueueType: String, Hashable, Sendable, CaseIterable {
    /// Has message priorities from 0 to 31, and a delivery limit.
    case quorum
    case classic
    /// An append-only log, which any number of consumers read from any offset.
    case stream
}

extension QueueRecord {
    /// The type in `x-queue-type`. Without it: quorum if durable and neither auto-delete nor exclusive, else classic.
    package var type: QueueType {
        switch arguments["x-queue-type"] {
        case .string(let name): QueueType(rawValue: name) ?? .quorum
        default: durable && !autoDelete && !isExclusive ? .quorum : .classic
        }
    }

    /// The type that the declaration names. Restrictions of a type apply only to a queue whose owner asked for it.
    /// Programs can thus share a queue without knowing how it was set up, and any queue can get a delivery limit.
    package var declaredType: QueueType? { arguments["x-queue-type"] == nil ? nil : type }

    /// The offset of a stream's first message.
    package var initialOffset: UInt64 {
        if case .int(let offset)? = arguments["x-stream-initial-offset"] { UInt64(clamping: offset) } else { 0 }
    }

    /// Whether the queue behaves like a RabbitMQ classic queue. Durable queues that predate the types
    /// keep behaving as quorum queues, whatever their type.
    package var hasClassicRules: Bool { isTransient || autoDelete || followsTypeRules && type == .classic }

    /// Whether a declaration with these arguments asks a queue with classic defaults to be a quorum queue.
    package func losesClassicDefaults(to arguments: TopologyArguments) -> Bool {
        declaration.wantsClassicDefaults && arguments["x-queue-type"] == .string(QueueType.quorum.rawValue)
    }

    /// The type whose rules the queue follows.
    package var effectiveType: QueueType { hasClassicRules ? .classic : type == .stream ? .stream : .quorum }
}

extension Topology {
    /// Whether a quorum queue that names no type has the defaults of a classic queue: no delivery limit, retry delay,
    /// consumer timeout or priorities.
    package func hasClassicDefaults(_ queue: QueueRecord) -> Bool {
        queue.declaration.wantsClassicDefaults && queue.declaredType == nil
    }

    /// Whether the node's consumer timeout is the queue's default. In RabbitMQ 4.3, only quorum queues follow it.
    package func followsConsumerTimeout(_ queue: QueueRecord) -> Bool {
        !hasClassicDefaults(queue) && (queue.effectiveType == .quorum || hasLegacyDefaults)
    }
}

extension TopologyState {
    /// Gives a queue with classic defaults those of a quorum queue if it is declared again as one.
    mutating func redeclare(
        _ queue: QueueRecord, as declaration: QueueDeclaration, _ changes: inout [TopologyChange]
    ) -> QueueRecord {
        guard rules.hasClassicDefaults,
            queue.losesClassicDefaults(to: declaration.arguments)
        else { return queue }
        var updatedQueue = queue
        updatedQueue.declaration.wantsClassicDefaults = false
        hosts[Bytes(queue.vhost)]?.update(updatedQueue)
        changes.append(.queueDefaultsChanged(updatedQueue))
        return updatedQueue
    }

    mutating func applyTypeRulesToAllQueues() {
        for id in queueIDs {
            guard var record = queue(id: id) else { continue }
            record.followsTypeRules = true
            hosts[Bytes(record.vhost)]?.update(record)
        }
    }
}
