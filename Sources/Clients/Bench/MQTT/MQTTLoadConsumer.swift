import MQTT
import NIOCore

/// One MQTT subscriber. The names of a load's queues are its topics.
struct MQTTLoadConsumer: LoadConsumer {
    let counters: ConsumerCounters
    let number: Int
    let client: MQTTClient
    /// Whether other consumers have the same topic, so that each message must reach only one of them.
    let isShared: Bool

    func consume(_ topics: [String]) async throws {
        let filters = topics.map { isShared ? "$share/bench/\($0)" : $0 }
        try await client.eventLoop.submit {
            let first = counters.subscriptionCount
            counters.subscriptionCount += topics.count
            client.onClose = { counters.fail(consumer: number, $0) }
            client.onMessage = { message in
                let position = Int(message.properties[.subscriptionID]?.integer ?? 1) - 1
                counters.receive(
                    message.payload, redelivered: message.isDuplicate,
                    subscription: first + min(position, topics.count - 1))
            }
        }.get()
        try await client.perform { $0.subscribe(filters, then: $1) }
    }

    /// The client acknowledges every message as it arrives.
    func acknowledge() {}

    func close() async { await client.close() }
}
