import AMQP
import Primitives
import Topology

// A publisher's key and properties are bytes, not text: a UUID, a name in Latin-1. Nodes of releases that do not know
// `queue_types` take a dead letter with such bytes for a damaged one, and discard it: until all nodes are newer,
// messages with them are refused, and so are queues whose arguments have them.
extension BrokerLoop {
    func checkText(routingKey: UnsafeRawBufferPointer) throws(Refusal) {
        guard !mayTakeAnyBytes, String(validating: routingKey, as: UTF8.self) == nil else { return }
        throw notText("the routing key")
    }

    func checkText(properties: UnsafeRawBufferPointer) throws(Refusal) {
        guard !mayTakeAnyBytes, properties.contains(where: { $0 >= 0x80 }) else { return }
        guard try !BasicProperties(checking: properties).areTexts else { return }
        throw notText("a property")
    }

    func checkText(_ arguments: FieldTable) throws(Refusal) {
        for field in arguments.fields {
            guard case .illFormedString = field.value, !mayTakeAnyBytes else { continue }
            throw notText("'\(field.name)'")
        }
    }

    private var mayTakeAnyBytes: Bool {
        takesAnyBytes = node.topology.isEnabled(.queueTypes)
        return takesAnyBytes
    }

    private func notText(_ part: String) -> Refusal {
        .invalid("\(part) is not valid UTF-8, which nodes of an older release cannot handle: upgrade all nodes first")
    }
}
