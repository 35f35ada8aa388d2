package import AMQP
import Topology

package struct QueueRequest: Sendable {
    /// Empty if the broker is to generate the name.
    var name: String
    var durable: Bool
    var exclusive: Bool
    var autoDelete: Bool
    var arguments: FieldTable

    package init(
        _ name: String, durable: Bool, exclusive: Bool = false, autoDelete: Bool = false, arguments: FieldTable = [:]
    ) {
        self.name = name
        self.durable = durable
        self.exclusive = exclusive
        self.autoDelete = autoDelete
        self.arguments = arguments
    }

    /// Validates a queue name for protocols that have neither a length limit nor server-generated names.
    package static func check(name: String, vhost: String) throws(Refusal) {
        guard (1...255).contains(name.utf8.count) else { throw .invalid("a queue name must be 1 to 255 bytes long") }
        guard ExchangeRecord.isReserved(name) else { return }
        throw .reserved("\(TopologyResource.queue(name, vhost: vhost)) contains reserved prefix 'amq.*'")
    }
}
