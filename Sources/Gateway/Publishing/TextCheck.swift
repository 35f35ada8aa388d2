import AMQP
import Primitives
import Topology

// A publisher's key and properties are bytes, not text: a UUID, a name in Latin-1. Nodes of releases that do not know
// `queue_types` take a dead letter with such bytes for a damaged one, and discard it: until all nodes are newer,
// messages with them are refused, and so are queues whose arguments have them.
enum TextCheck {
    static func check(routingKey: UnsafeRawBufferPointer) throws(Refusal) {
        guard String(validating: routingKey, as: UTF8.self) == nil else { return }
        throw notText("the routing key")
    }

    static func check(properties: UnsafeRawBufferPointer) throws(Refusal) {
        guard properties.contains(where: { $0 >= 0x80 }) else { return }
        guard try !BasicProperties(checking: properties).areTexts else { return }
        throw notText("a property")
    }

    static func check(_ arguments: FieldTable) throws(Refusal) {
        for field in arguments.fields {
            guard case .illFormedString = field.value else { continue }
            throw notText("'\(field.name)'")
        }
    }

    private static func notText(_ part: String) -> Refusal {
        .invalid("\(part) is not valid UTF-8, which nodes of an older release cannot handle: upgrade all nodes first")
    }
}

extension BrokerLoop {
    /// Whether the cluster still has to refuse bytes that are not text.
    @inline(__always) var needsTextCheck: Bool { !certainty.takesAnyBytes && !mayTakeAnyBytes }

    private var mayTakeAnyBytes: Bool {
        certainty.takesAnyBytes = node.topology.isEnabled(.queueTypes)
        return certainty.takesAnyBytes
    }
}
