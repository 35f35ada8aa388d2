import MQTT
import MQTTStore

/// The retained messages that a clean session has yet to fetch, in the order of their delivery.
///
/// It uses an array, because growing a `Ring` to hundreds of thousands of elements stalls the event loop.
struct UnfetchedRetained {
    struct Entry {
        let message: UInt64
        let subscriptionID: UInt32
        let qos: QoS
    }

    private var entries: [Entry] = []
    private var position = 0

    var count: Int { entries.count - position }
    var isEmpty: Bool { count == 0 }

    mutating func append(_ matches: [RetainedMatch], for subscriptions: [MQTTSubscription]) {
        if isEmpty { entries.reserveCapacity(matches.count) }
        let options = subscriptions.map { (identifier: $0.identifier, qos: $0.options.qos) }
        for match in matches where options.indices.contains(match.filter) {
            let (identifier, qos) = options[match.filter]
            entries.append(Entry(message: match.message, subscriptionID: identifier, qos: qos))
        }
    }

    func messages(atMost limit: Int) -> [UInt64] { entries[position...].prefix(limit).map(\.message) }

    mutating func popFirst() -> Entry? {
        guard !isEmpty else { return nil }
        let entry = entries[position]
        position += 1
        if position > count {
            entries = Array(entries[position...])
            position = 0
        }
        return entry
    }
}
