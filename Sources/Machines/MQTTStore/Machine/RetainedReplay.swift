import MQTT
import Primitives

/// The retained messages that one SUBSCRIBE packet adds to the queue of a persistent session.
struct RetainedReplay {
    private(set) var items: [QueuedMessage] = []

    mutating func add(_ ids: [UInt64], for subscription: MQTTSubscription, in queues: borrowing SessionQueues) {
        for id in ids {
            guard let message = queues.messages[id], !message.isExpired(at: queues.time) else { continue }
            items.append(
                QueuedMessage(
                    message: id, subscriptionID: subscription.identifier,
                    qos: min(message.qos, subscription.options.qos), retain: true,
                    isReplay: queues.rules.marksRetainedReplays))
        }
    }

    /// Drops the messages that an earlier subscription has queued and that cannot have been sent yet, so that a client
    /// that subscribes on every connection collects no copies. Those that may have been sent are resent (MQTT-3.8.4-4).
    ///
    /// - Returns: the work done.
    mutating func removeUnsent(in queue: DeliveryQueue) -> Int {
        let firstUnsent = queue.first + DeliveryQueue.window
        guard queue.replayed > 0, !items.isEmpty, firstUnsent < queue.next else { return 0 }
        let order = items.indices.sorted { items[$0].message < items[$1].message }
        var isQueued = [Bool](repeating: false, count: items.count)
        for number in firstUnsent..<queue.next {
            guard let queuedItem = queue[number], queuedItem.isReplay else { continue }
            var position = order.partitioningIndex { items[$0].message >= queuedItem.message }
            while position < order.count && items[order[position]].message == queuedItem.message {
                if items[order[position]] == queuedItem { isQueued[order[position]] = true }
                position += 1
            }
        }
        items = items.indices.compactMap { isQueued[$0] ? nil : items[$0] }
        return MQTTStoreWork.scan(queue.count) + queue.replayed
    }
}
