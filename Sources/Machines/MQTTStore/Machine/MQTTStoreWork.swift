import MQTT
package import Primitives

/// The costs of a store's operations. One unit is about 150 nanoseconds, such as one step of a search.
///
/// The costs decide where an entry interrupts a job, so changing one needs a new version of ``MQTTStoreRules``.
package enum MQTTStoreWork {
    /// The work of about ten milliseconds.
    package static let limit = 65_536

    /// Queuing a message for a session, or sending it to a gateway.
    package static let delivery = 2
    /// Opening or closing a connection.
    static let connection = 32
    /// Adding or removing a subscription or a retained message.
    static let topic = 16
    /// Moving a message between a shared subscription and a member.
    static let sharedMessage = 10
    /// Looking a session or a message up.
    static let lookup = 4

    /// Going through consecutive rows.
    static func scan(_ rows: Int) -> Int { rows / 16 }
}

extension MQTTStoreMachine {
    /// Estimates the work of applying a command now. An estimate above `MQTTStoreWork.limit` may be too low.
    package func work(of command: MQTTStoreCommand, from gateway: GatewayID) -> Int {
        switch command {
        case .publish(_, _, _, let message?), .offer(_, let message):
            return MQTTStoreWork.delivery * message.withTopic(queues.index.subscriberCount)
                + (message.retain ? MQTTStoreWork.topic : 0)
        case .subscribe(let connection, let subscriptions):
            let queuedCount = session(of: connection, on: gateway).flatMap { number in
                queues.sessions.read(number) { $0.queue.replayed > 0 ? $0.queue.count : 0 }
            }
            return subscriptions.reduce(MQTTStoreWork.scan(queuedCount ?? 0)) { work, subscription in
                guard work < MQTTStoreWork.limit, !subscription.isShared else { return work + MQTTStoreWork.topic }
                return work + MQTTStoreWork.topic + retained.work(ofReplaying: subscription.filter)
            }
        case .unsubscribe(_, let filters): return MQTTStoreWork.topic * filters.count
        case .connect(_, let request): return work(ofClosing: queues.sessions.clients[request.clientID])
        case .disconnect(let connection, _, _, _): return work(ofClosing: session(of: connection, on: gateway))
        case .discard(let clientID, _): return work(ofClosing: queues.sessions.clients[clientID])
        case .clearRetained, .clearRetainedPart: return MQTTStoreWork.limit
        case .restore(.deliveries(_, _, let items)): return MQTTStoreWork.lookup * items.count
        case .restore: return MQTTStoreWork.topic
        default: return 0
        }
    }

    /// A pessimistic estimate: the session ends, and earlier disconnects have doubled its shared messages.
    private func work(ofClosing number: UInt64?) -> Int {
        guard let number else { return MQTTStoreWork.connection }
        let sessionWork = queues.sessions.read(number) {
            MQTTStoreWork.topic * $0.subscriptions.count + 4 * MQTTStoreWork.sharedMessage * $0.sharedDeliveries.count
                + MQTTStoreWork.scan($0.queue.count)
        }
        let members = queues.sharedFilters(of: number).reduce(0) { $0 + (queues.shared[$1]?.ready.count ?? 0) }
        return MQTTStoreWork.connection + (sessionWork ?? 0) + MQTTStoreWork.scan(members)
    }
}
