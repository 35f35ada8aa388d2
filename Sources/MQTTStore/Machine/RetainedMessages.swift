import MQTT
package import Primitives

/// The retained message of each topic.
package struct RetainedMessages: Sendable {
    /// The work after which a search takes no further filter. It allows several scans of the default 100,000 topics.
    static let searchLimit = 1 << 20

    private var topics = TopicMap<UInt64>()
    /// The size of the messages.
    package private(set) var bytes = 0
    /// The size of the topic names.
    private(set) var topicBytes = 0

    package var count: Int { topics.count }
    var nodeCount: Int { topics.nodeCount }

    /// The IDs of all messages, oldest first. No filter matches all topics, because of those that begin with `$`.
    var allMessages: [UInt64] { topics.slots.compactMap { topics[slot: $0] }.sorted() }

    /// The IDs of the messages whose topics match, oldest first.
    package func messages(matching filter: Bytes) -> [UInt64] {
        var work = 0
        return messages(matching: filter, work: &work)
    }

    /// The same, but it also adds the cost of the search to `work`.
    func messages(matching filter: Bytes, work: inout Int) -> [UInt64] {
        topics.names(matching: filter, work: &work).compactMap { topics[slot: $0] }.sorted()
    }

    /// The cost of finding the messages for a filter.
    func work(ofMatching filter: Bytes) -> Int {
        var work = 0
        _ = topics.names(matching: filter, work: &work)
        return work
    }

    /// All topics and their messages, in no particular order.
    var entries: [(topic: Bytes, message: UInt64)] {
        topics.slots.compactMap { slot in topics[slot: slot].map { (topics.key(at: slot), $0) } }
    }

    subscript(topic: Bytes) -> UInt64? { topics[topic] }

    /// Whether the limits allow a message of `length` bytes on a topic. A replacement that is no larger always fits.
    func hasRoom(for length: Int, on topic: Bytes, _ limits: StoreLimits, _ messages: StoredMessages) -> Bool {
        guard let replaced = topics[topic].flatMap({ messages[$0] }) else {
            return count < limits.retainedMessages && bytes + length <= limits.retainedBytes
        }
        return length <= replaced.length || bytes - replaced.length + length <= limits.retainedBytes
    }

    /// Replaces or removes the message of a topic.
    mutating func set(_ message: StoredMessage?, on topic: Bytes, _ messages: inout StoredMessages) {
        let replaced = topics.update(topic) { value in
            defer { value = message?.id }
            return value
        }
        if let message {
            messages.addReferences(to: message.id)
            (bytes, topicBytes) = (bytes + message.length, topicBytes + topic.count)
        }
        if let old = replaced.flatMap({ messages[$0] }) {
            (bytes, topicBytes) = (bytes - old.length, topicBytes - topic.count)
            messages.release(old.id)
        }
    }

    /// Removes the messages for which `isRemoved` holds, and returns their number.
    mutating func remove(
        matching filter: Bytes?, _ messages: inout StoredMessages, where isRemoved: (StoredMessage) -> Bool
    ) -> Int {
        let before = count
        for slot in filter.map({ topics.names(matching: $0) }) ?? topics.slots {
            guard let message = topics[slot: slot].flatMap({ messages[$0] }), isRemoved(message) else { continue }
            set(nil, on: topics.key(at: slot), &messages)
        }
        return before - count
    }
}
