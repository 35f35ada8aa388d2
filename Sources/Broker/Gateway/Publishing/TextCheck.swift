import AMQP
import Topology

/// Refuses routing keys, properties and queue arguments that are not valid UTF-8, such as a UUID or a name in Latin-1.
///
/// A node without the feature `queue_types` treats a dead letter with such bytes as damaged, and discards it. The check
/// therefore applies until all nodes have that feature.
enum TextCheck {
    static func check(routingKey: UnsafeRawBufferPointer) throws(Refusal) {
        guard String(validating: routingKey, as: UTF8.self) == nil else { return }
        throw invalidUTF8Refusal("the routing key")
    }

    static func check(properties: UnsafeRawBufferPointer) throws(Refusal) {
        guard properties.contains(where: { $0 >= 0x80 }) else { return }
        guard try !BasicProperties(checking: properties).areTexts else { return }
        throw invalidUTF8Refusal("a property")
    }

    static func check(_ arguments: FieldTable) throws(Refusal) {
        for field in arguments.fields {
            guard case .illFormedString = field.value else { continue }
            throw invalidUTF8Refusal("'\(field.name)'")
        }
    }

    private static func invalidUTF8Refusal(_ part: String) -> Refusal {
        .invalid("\(part) is not valid UTF-8, which nodes of an older release cannot handle: upgrade all nodes first")
    }
}

extension GatewayLoop {
    /// Whether non-UTF-8 text must still be refused, because some node runs an older release.
    @inline(__always) var needsTextCheck: Bool { !allowsNonUTF8 && !mayAllowNonUTF8 }

    private var mayAllowNonUTF8: Bool {
        allowsNonUTF8 = node.topology.isEnabled(.queueTypes)
        return allowsNonUTF8
    }
}
