import AMQP
import Primitives
import Topology

/// The route of a message that arrived while its event loop had no metadata lease. The cluster may already have
/// acknowledged a binding that the loop did not know.
final class UnleasedRoute {
    /// The exchange that a message was published to, and the metadata index at which it was routed.
    struct Origin: Hashable {
        let vhost: Bytes
        let exchange: Bytes
        let applied: LogIndex
    }

    struct Address: Hashable {
        let origin: Origin
        let key: Bytes
    }

    let size: Int
    let address: Address
    /// Nil if the address alone decides the route, so that messages can share it.
    private let message: (otherKeys: [Bytes], properties: BasicProperties)?
    private let queues: Set<GroupID>
    private let delayedExchanges: Set<String>
    private let reachesBridgedExchange: Bool
    var cachedHasMissedTarget: Bool?

    init(
        _ routing: Routing, vhost: String, key: Bytes, otherKeys: [Bytes], properties: () -> BasicProperties?,
        size: Int, by topology: Topology
    ) {
        let origin = Origin(vhost: Bytes(vhost), exchange: Bytes(routing.exchangeName), applied: topology.lastApplied)
        address = Address(origin: origin, key: key)
        message = routing.isCacheable ? nil : (otherKeys, properties() ?? BasicProperties())
        (queues, delayedExchanges) = (Set(routing.matches + routing.historyQueues), Set(routing.delayedExchanges))
        reachesBridgedExchange = routing.reachesBridgedExchange
        let fieldCount = otherKeys.count + (message?.properties.headers.map { FieldValue.table($0).valueCount } ?? 0)
        self.size = (routing.isCacheable ? key.count : size) + 512 + 16 * queues.count + 64 * fieldCount
    }

    var canBeShared: Bool { message == nil }

    /// Whether routing the message again proves that it has no additional target. Returns false if that is uncertain.
    func isUnchanged(by route: (_ otherKeys: [Bytes], () -> BasicProperties) -> Routing?) -> Bool {
        let current = route(message?.otherKeys ?? []) { message?.properties ?? BasicProperties() }
        guard let current, message != nil || !current.dependsOnHeaders else { return false }
        return queues.isSuperset(of: current.matches + current.historyQueues)
            && delayedExchanges.isSuperset(of: current.delayedExchanges)
            && (reachesBridgedExchange || !current.reachesBridge)
    }
}

extension FieldValue {
    /// The number of nested values, for estimating memory use: decoded values are larger than their encoding.
    fileprivate var valueCount: Int {
        switch self {
        case .array(let values): values.reduce(1) { $0 + $1.valueCount }
        case .table(let table): table.fields.reduce(1) { $0 + $1.value.valueCount }
        default: 1
        }
    }
}
