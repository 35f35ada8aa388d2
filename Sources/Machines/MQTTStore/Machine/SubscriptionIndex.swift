import MQTT
package import Primitives

/// Finds the sessions and shared subscriptions that a topic reaches.
package struct SubscriptionIndex: Sendable {
    /// What one session's matching subscriptions ask for.
    struct Recipient {
        let session: UInt64
        var options: SubscriptionOptions
        /// See `QueuedMessage.subscriptionID`.
        var subscriptionID: UInt32
    }

    private struct Subscribers {
        /// Ascending by session.
        var sessions: [Recipient] = []
        /// The number of sessions with a QoS above 0. QoS 0 subscribers get their messages directly from gateways.
        var queueingCount = 0
        /// The whole filters of shared subscriptions.
        var shared: [Bytes] = []

        var interest: Interest { !shared.isEmpty ? .all : queueingCount > 0 ? .kept : [] }
    }

    private var filters = TopicMap<Subscribers>()
    /// Increases whenever the interest in a filter changes, so that a gateway can tell whether its copy is current.
    package internal(set) var version: UInt64 = 1

    var nodeCount: Int { filters.nodeCount }

    /// All filters for which gateways must send messages to the store.
    package var interests: [(filter: Bytes, interest: Interest)] {
        filters.slots.compactMap { slot in
            filters[slot: slot].flatMap { $0.interest.isEmpty ? nil : (filters.key(at: slot), $0.interest) }
        }
    }

    /// Adds, replaces or, if `subscription` is nil, removes a session's subscription that is not shared.
    mutating func set(_ subscription: MQTTSubscription?, for filter: Bytes, of session: UInt64) -> MQTTStoreEffect? {
        change(filter) { subscribers in
            let position = subscribers.sessions.partitioningIndex { $0.session >= session }
            if position < subscribers.sessions.count && subscribers.sessions[position].session == session {
                if subscribers.sessions.remove(at: position).options.qos != .atMostOnce {
                    subscribers.queueingCount -= 1
                }
            }
            guard let subscription else { return }
            let recipient = Recipient(
                session: session, options: subscription.options, subscriptionID: subscription.identifier)
            subscribers.sessions.insert(recipient, at: position)
            if recipient.options.qos != .atMostOnce { subscribers.queueingCount += 1 }
        }
    }

    mutating func setShared(_ filter: Bytes, exists: Bool) -> MQTTStoreEffect? {
        change(Topic.pattern(of: filter)) { subscribers in
            let position = subscribers.shared.partitioningIndex { !$0.precedes(filter) }
            if exists {
                subscribers.shared.insert(filter, at: position)
            } else {
                subscribers.shared.remove(at: position)
            }
        }
    }

    private mutating func change(_ filter: Bytes, _ change: (inout Subscribers) -> Void) -> MQTTStoreEffect? {
        let (before, after) = filters.update(filter) { value in
            var subscribers = value.take() ?? Subscribers()
            let before = subscribers.interest
            change(&subscribers)
            if !subscribers.sessions.isEmpty || !subscribers.shared.isEmpty { value = subscribers }
            return (before, subscribers.interest)
        }
        guard before != after else { return nil }
        version += 1
        return .filterChanged(filter, after)
    }

    func subscriberCount(of topic: UnsafeRawBufferPointer) -> Int {
        var slots: [Int] = []
        filters.filters(matching: topic, into: &slots)
        return slots.reduce(0) { $0 + (filters[slot: $1].map { $0.sessions.count + $0.shared.count } ?? 0) }
    }

    /// Returns the sessions that must queue a message, sorted and without duplicates, and the shared subscriptions.
    func recipients(
        of topic: Bytes, isKept: Bool, from publisher: UInt64?
    ) -> (sessions: [Recipient], shared: [Bytes]) {
        var slots: [Int] = []
        topic.withUnsafeBytes { filters.filters(matching: $0, into: &slots) }
        var matches: [Recipient] = []
        var shared: [Bytes] = []
        for slot in slots {
            guard let subscribers = filters[slot: slot] else { continue }
            if isKept { matches += subscribers.sessions }
            shared += subscribers.shared
        }
        if slots.count > 1 { matches.sort { $0.session < $1.session } }
        var sessions: [Recipient] = []
        for match in matches where !match.options.noLocal || match.session != publisher {
            guard var merged = sessions.last, merged.session == match.session else {
                sessions.append(match)
                continue
            }
            merged.options.qos = max(merged.options.qos, match.options.qos)
            if match.options.retainAsPublished { merged.options.retainAsPublished = true }
            if match.subscriptionID != 0 {
                merged.subscriptionID = merged.subscriptionID == 0 ? match.subscriptionID : QueuedMessage.severalIDs
            }
            sessions[sessions.count - 1] = merged
        }
        sessions.removeAll { $0.options.qos == .atMostOnce }
        return (sessions, shared)
    }
}
