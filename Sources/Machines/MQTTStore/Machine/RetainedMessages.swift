import MQTT
package import Primitives

package struct RetainedMessages: Sendable {
    /// The work after which a search refuses further filters. It allows several scans of the default 100,000 topics.
    static let searchLimit = 1 << 20

    private var topics = TopicMap<UInt64>()
    package private(set) var bytes = 0
    private(set) var topicBytes = 0

    package var count: Int { topics.count }
    var nodeCount: Int { topics.nodeCount }

    /// The IDs of the messages whose topics match, oldest first.
    package func messages(matching filter: Bytes) -> [UInt64] {
        var work = 0
        return messages(matching: filter, work: &work)
    }

    /// Like `messages(matching:)`, and adds the cost of the search to `work`.
    func messages(matching filter: Bytes, work: inout Int) -> [UInt64] {
        var search = TopicTree.Search()
        return messages(matching: filter, &search, limit: .max, work: &work).sorted()
    }

    /// Continues a search for at most `limit` steps, and returns the IDs that it finds, in no particular order.
    func messages(matching filter: Bytes, _ search: inout TopicTree.Search, limit: Int, work: inout Int) -> [UInt64] {
        var slots: [Int] = []
        work += topics.names(matching: filter, &search, limit: limit, into: &slots)
        return slots.compactMap { topics[slot: $0] }
    }

    /// The cost of finding and queuing the messages for a filter, or at least `MQTTStoreWork.limit`.
    func work(ofReplaying filter: Bytes) -> Int {
        var search = TopicTree.Search()
        var work = 0
        let matchingIDs = messages(matching: filter, &search, limit: MQTTStoreWork.limit, work: &work)
        return work + MQTTStoreWork.delivery * matchingIDs.count
    }

    func topic(of message: StoredMessage) -> Bytes { topics.key(at: Int(message.retainedSlot)) }

    subscript(topic: Bytes) -> UInt64? { topics[topic] }

    /// Whether the limits allow a message of `length` bytes on a topic. A replacement that is no larger always fits.
    func hasCapacity(for length: Int, on topic: Bytes, _ limits: MQTTStoreLimits, _ messages: StoredMessages) -> Bool {
        guard let replacedMessage = topics[topic].flatMap({ messages[$0] }) else {
            return count < limits.retainedMessages && bytes + length <= limits.retainedBytes
        }
        return length <= replacedMessage.length || bytes - replacedMessage.length + length <= limits.retainedBytes
    }

    mutating func set(_ message: StoredMessage?, on topic: Bytes, _ messages: inout StoredMessages) {
        guard let message else {
            if let id = topics[topic] { remove(id, &messages) }
            return
        }
        let replacedID = topics.update(topic) { value in
            defer { value = message.id }
            return value
        }
        bytes += messages.addReferences(to: message.id)
        messages.setRetainedSlot(topics.slot(of: topic) ?? 0, of: message.id)
        if let replacedID { release(replacedID, &messages) } else { topicBytes += topic.count }
    }

    private mutating func remove(_ id: UInt64, _ messages: inout StoredMessages) {
        guard let message = messages[id] else { return }
        topicBytes -= topic(of: message).count
        topics.update(slot: Int(message.retainedSlot)) { $0 = nil }
        release(id, &messages)
    }

    private mutating func release(_ id: UInt64, _ messages: inout StoredMessages) {
        messages.setRetainedSlot(0, of: id)
        bytes -= messages.release(id)
    }

    // MARK: Removing many messages

    /// One step of a removal.
    struct Part {
        var removed = 0
        var work = 0
        /// The messages below this ID have not been examined. Nil after the last step.
        var rest: UInt64?
    }

    /// Removes all messages that a filter matches, unless that takes more work than `limit`.
    mutating func remove(matching filter: Bytes, _ messages: inout StoredMessages, limit: Int) -> Part {
        var search = TopicTree.Search()
        var part = Part()
        let matchingIDs = self.messages(matching: filter, &search, limit: limit, work: &part.work)
        guard search.isFinished, matchingIDs.count <= limit / MQTTStoreWork.topic else {
            part.rest = messages.lastID + 1
            return part
        }
        for id in matchingIDs { remove(id, &messages) }
        return Part(removed: matchingIDs.count, work: part.work + MQTTStoreWork.topic * matchingIDs.count)
    }

    /// Examines the messages below an ID until the work reaches `limit`, and removes those that are selected.
    ///
    /// The scan is by ID, because the order of the topics differs between replicas. It runs downwards, so that new
    /// messages do not prolong it.
    ///
    /// - Parameter filter: nil for all topics.
    mutating func remove(
        below bound: UInt64, matching filter: Bytes? = nil, _ messages: inout StoredMessages, limit: Int,
        where isSelected: (StoredMessage) -> Bool = { _ in true }
    ) -> Part {
        var part = Part()
        var selectedIDs: [UInt64] = []
        for message in messages.messages(below: bound) {
            guard part.work < limit else {
                part.rest = message.id + 1
                break
            }
            part.work += 1
            guard message.retainedSlot != 0, isSelected(message) else { continue }
            part.work += MQTTStoreWork.topic
            if let filter {
                let topic = topic(of: message)
                part.work += MQTTStoreWork.scan(topic.count)
                guard topic.withUnsafeBytes({ name in filter.withUnsafeBytes { Topic.matches($0, name) } }) else {
                    continue
                }
            }
            selectedIDs.append(message.id)
        }
        for id in selectedIDs { remove(id, &messages) }
        part.removed = selectedIDs.count
        return part
    }
}
