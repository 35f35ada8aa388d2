import MQTT
import Primitives

/// The subscriptions of ended sessions that had too many for one entry to remove. They are still in the store's index,
/// but get no messages. None of them is shared.
struct RetiredSubscriptions: Sendable {
    /// The most subscriptions that are removed at once when a session ends.
    static let threshold = MQTTStoreWork.limit / MQTTStoreWork.topic

    /// By session number. No value is empty.
    private var sessions: [UInt64: [Bytes: MQTTSubscription]] = [:]

    var isEmpty: Bool { sessions.isEmpty }

    func contains(_ number: UInt64) -> Bool { sessions[number] != nil }

    mutating func add(_ subscriptions: [Bytes: MQTTSubscription], of number: UInt64) {
        if !subscriptions.isEmpty { sessions[number] = subscriptions }
    }

    /// Removes filters of the oldest session in sorted order, because dictionary order differs between replicas.
    ///
    /// - Returns: the session, the removed filters, and the number of filters that were compared.
    mutating func take(atMost limit: Int) -> (session: UInt64, filters: [Bytes], compared: Int)? {
        guard let number = sessions.keys.min(), var rest = sessions.removeValue(forKey: number) else { return nil }
        let comparedCount = rest.count
        let filters: [Bytes] = rest.keys.smallest(min(limit, comparedCount), by: { $0.precedes($1) })
        for filter in filters { rest[filter] = nil }
        add(rest, of: number)
        return (session: number, filters: filters, compared: comparedCount)
    }

    func encode(into writer: inout ByteWriter) {
        writer.put(sessions.count)
        for (number, subscriptions) in sessions.sorted(by: { $0.key < $1.key }) {
            let sortedSubscriptions: [MQTTSubscription] = subscriptions.values.sorted { $0.filter.precedes($1.filter) }
            writer.put(number)
            writer.put(sortedSubscriptions)
        }
    }
}
