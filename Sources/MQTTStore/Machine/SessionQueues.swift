import MQTT
package import Primitives

/// The messages that have left the store without being delivered.
package struct StoreLosses: Hashable, Sendable {
    /// Their expiry interval passed while their session was offline, or while they were retained.
    package internal(set) var expired: UInt64 = 0
    /// A limit was reached, and they were dropped or refused.
    package internal(set) var overflowed: UInt64 = 0
    /// Their session or shared subscription ended.
    package internal(set) var abandoned: UInt64 = 0

    package init() {}
}

/// The sessions, their subscriptions and their messages. It routes messages, and counts every reference to them.
package struct SessionQueues: Sendable {
    package internal(set) var sessions = SessionTable()
    package internal(set) var messages = StoredMessages()
    package internal(set) var index = SubscriptionIndex()
    /// By the whole filter, including `$share/NAME/`.
    package internal(set) var shared: [Bytes: SharedSubscription] = [:]
    package internal(set) var losses = StoreLosses()
    /// The messages that wait in shared subscriptions.
    package internal(set) var sharedBacklog = 0
    package private(set) var subscriptionCount = 0
    /// The estimated size of all subscriptions in a snapshot.
    private(set) var subscriptionSize = 0
    /// The time of the entry that is being applied.
    var time = WallTime.zero
    var effects: [StoreEffect] = []
    /// See `StoreMachine.work`.
    var work = 0

    /// The rows of all queues, which `StoreLimits.totalQueuedMessages` bounds.
    var rows: Int { sessions.rows + sharedBacklog }

    // MARK: Queues

    /// Appends a message to a session's queue, which takes over one reference to it.
    ///
    /// - Parameter filter: the shared subscription that the message comes from.
    mutating func append(_ item: QueuedMessage, to number: UInt64, from filter: Bytes? = nil) {
        let isConnected = sessions.update(number) { session in
            if let filter { session.borrowed[session.queue.next] = filter }
            session.queue.append(item)
            return session.connection != nil
        }
        if isConnected == true || number == StoredSession.wills { effects.append(.ready(session: number)) }
    }

    /// Moves a delivery on to a later state, and releases its message.
    mutating func advance(_ delivery: UInt64, of number: UInt64, to state: QueuedMessage.State) {
        let change = sessions.update(number) { session in
            (
                item: session.queue.advance(delivery, to: state),
                filter: state == .done ? session.borrowed.removeValue(forKey: delivery) : nil,
                prefetch: session.connection == nil ? nil : session.sharedPrefetch
            )
        }
        guard let change, let item = change.item else { return }
        if item.state == .waiting { messages.release(item.message) }
        if state == .done { effects.append(.ready(session: number)) }
        guard let filter = change.filter, let held = shared[filter]?.members[number] else { return }
        shared[filter]?.members[number] = held - 1
        guard held == change.prefetch else { return }
        shared[filter]?.ready.append(number)
        dispatch(filter)
    }

    /// Gives a message to the sessions and shared subscriptions that match its topic.
    ///
    /// - Parameters:
    ///   - isAtomic: give it to none of them if one has no room.
    ///   - totalRoom: how many more rows all queues may have.
    /// - Returns: how many recipients there are, and how many of them had no room.
    mutating func route(
        _ message: StoredMessage, topic: Bytes, from publisher: UInt64?, limits: StoreLimits, totalRoom: Int,
        isAtomic: Bool
    ) -> (recipients: Int, full: Int) {
        var (recipients, filters) = index.recipients(of: topic, isKept: message.isKeptForSessions, from: publisher)
        if !message.isKeptForSessions { filters.removeAll { !hasConnectedMember($0) } }
        let count = recipients.count + filters.count
        work += count
        // When the whole store is full, clients that keep up must not suffer from those that do not.
        let limit = count <= totalRoom ? limits.queuedMessages : min(limits.queuedMessages, Int(DeliveryQueue.window))
        recipients.removeAll { recipient in
            sessions.read(recipient.session) { $0.queue.count >= limit || (count > totalRoom && $0.connection == nil) }
                ?? true
        }
        filters.removeAll { shared[$0]?.queue.count ?? limit >= limit }
        let full = count - recipients.count - filters.count
        losses.overflowed += UInt64(full)
        guard full == 0 || !isAtomic else { return (count, full) }
        messages.addReferences(count - full, to: message.id)
        for recipient in recipients {
            let item = QueuedMessage(
                message: message.id, subscriptionID: recipient.subscriptionID,
                qos: min(message.qos, recipient.options.qos),
                retain: message.retain && recipient.options.retainAsPublished)
            append(item, to: recipient.session)
        }
        for filter in filters { append(message.id, toShared: filter) }
        return (count, full)
    }

    /// Removes the expired messages at the front of the queues that nobody reads. A connected client's gateway skips
    /// expired messages itself.
    ///
    /// - Returns: when the next of the remaining first messages expires.
    mutating func expire() -> WallTime? {
        var next: WallTime?
        func isExpired(_ message: StoredMessage?) -> Bool {
            guard let expiry = message?.expiresAt else { return false }
            if expiry >= time { next = min(next ?? expiry, expiry) }
            return expiry < time
        }
        for number in sessions.clients.values {
            guard let range = sessions.read(number, { $0.connection == nil ? $0.queue.unsent : nil }) ?? nil else {
                continue
            }
            for delivery in range {
                guard let item = sessions.read(number, { $0.queue[delivery] }) ?? nil, item.state == .waiting else {
                    continue
                }
                guard isExpired(messages[item.message]) else { break }
                losses.expired += 1
                sessions.update(number) { _ = $0.queue.advance(delivery, to: .done) }
                messages.release(item.message)
            }
        }
        for filter in shared.keys {
            while let first = shared[filter]?.queue.first, isExpired(messages[first]) {
                _ = takeFirst(of: filter)
                losses.expired += 1
                messages.release(first)
            }
        }
        return next
    }

    // MARK: Subscriptions

    /// Adds or replaces a subscription.
    mutating func subscribe(_ subscription: MQTTSubscription, for number: UInt64) {
        let filter = subscription.filter
        let isNew = sessions.update(number) { $0.subscriptions.updateValue(subscription, forKey: filter) == nil }
        if isNew == true { count(filter, by: 1) }
        guard subscription.isShared else { return note(index.set(subscription, for: filter, of: number)) }
        guard isNew == true else { return }
        join(filter, number)
        offerRoom(of: number, to: filter)
    }

    /// Enters the subscriptions of a session that a snapshot holds.
    mutating func restoreSubscriptions(of session: StoredSession, _ number: UInt64) {
        for subscription in session.sortedSubscriptions {
            count(subscription.filter, by: 1)
            if subscription.isShared {
                join(subscription.filter, number)
            } else {
                _ = index.set(subscription, for: subscription.filter, of: number)
            }
        }
    }

    mutating func unsubscribe(_ filter: Bytes, for number: UInt64) {
        guard sessions.update(number, { $0.subscriptions.removeValue(forKey: filter) != nil }) == true else { return }
        count(filter, by: -1)
        guard Topic.isShared(filter) else { return note(index.set(nil, for: filter, of: number)) }
        shared[filter]?.members[number] = nil
        shared[filter]?.unlist(number)
        guard shared[filter]?.members.isEmpty == true, let ended = shared.removeValue(forKey: filter) else { return }
        for message in ended.queue { messages.release(message) }
        sharedBacklog -= ended.queue.count
        losses.abandoned += UInt64(ended.queue.count)
        note(index.setShared(filter, exists: false))
    }

    /// Removes an offline session with all that it holds.
    mutating func remove(_ number: UInt64) {
        for subscription in sessions[number]?.sortedSubscriptions ?? [] {
            unsubscribe(subscription.filter, for: number)
        }
        guard let session = sessions.remove(number) else { return }
        for delivery in session.queue.first..<session.queue.next {
            guard let item = session.queue[delivery], item.state == .waiting else { continue }
            losses.abandoned += 1
            messages.release(item.message)
        }
        if let will = session.will { messages.release(will.message) }
    }

    private mutating func count(_ filter: Bytes, by change: Int) {
        subscriptionCount += change
        subscriptionSize += change * (16 + filter.count)
    }

    private mutating func note(_ effect: StoreEffect?) {
        if let effect { effects.append(effect) }
    }

    // MARK: Shared subscriptions

    /// Appends a message to a shared subscription that exists, which takes over one reference to it.
    mutating func append(_ message: UInt64, toShared filter: Bytes) {
        shared[filter]?.queue.append(message)
        sharedBacklog += 1
        dispatch(filter)
    }

    private func hasConnectedMember(_ filter: Bytes) -> Bool {
        guard let subscription = shared[filter] else { return false }
        return !subscription.ready.isEmpty
            || subscription.members.keys.contains { sessions.read($0) { $0.connection != nil } ?? false }
    }

    private mutating func join(_ filter: Bytes, _ number: UInt64) {
        if shared[filter] == nil { note(index.setShared(filter, exists: true)) }
        let held = sessions.read(number) { $0.borrowedCount(from: filter) }
        shared[filter, default: SharedSubscription()].members[number] = held
    }

    private func sharedFilters(of number: UInt64) -> [Bytes] {
        let filters = sessions.read(number) { $0.subscriptions.keys.filter(Topic.isShared) }
        return (filters ?? []).sorted { $0.precedes($1) }
    }

    /// Lets a session that has just connected take messages from its shared subscriptions.
    mutating func resumeShared(of number: UInt64) {
        for filter in sharedFilters(of: number) { offerRoom(of: number, to: filter) }
    }

    private mutating func offerRoom(of number: UInt64, to filter: Bytes) {
        guard let held = shared[filter]?.members[number],
            sessions.read(number, { $0.connection != nil && held < $0.sharedPrefetch }) == true
        else { return }
        shared[filter]?.ready.append(number)
        dispatch(filter)
    }

    /// Returns the messages of a session that has just disconnected to its shared subscriptions. A QoS 2 message that
    /// may have been sent stays, because it must not reach a second client (MQTT-4.8.2-4).
    mutating func suspendShared(of number: UInt64) {
        for filter in sharedFilters(of: number) { shared[filter]?.unlist(number) }
        let borrowed = sessions.update(number) { session in
            defer { session.borrowed = [:] }
            return session.borrowed.sorted { $0.key > $1.key }
        }
        var filters: [Bytes] = []
        for (delivery, filter) in borrowed ?? [] where shared[filter] != nil {
            if shared[filter]?.members[number] != nil { shared[filter]?.members[number] = 0 }
            let returned = sessions.update(number) { session -> QueuedMessage? in
                guard let item = session.queue[delivery], item.state == .waiting,
                    item.qos != .exactlyOnce || delivery > session.queue.sentThrough
                else { return nil }
                return session.queue.advance(delivery, to: .done)
            }
            guard let item = returned ?? nil else { continue }
            shared[filter]?.queue.prepend(item.message)
            sharedBacklog += 1
            if !filters.contains(filter) { filters.append(filter) }
        }
        for filter in filters { dispatch(filter) }
    }

    private mutating func takeFirst(of filter: Bytes) -> UInt64? {
        guard let first = shared[filter]?.queue.popFirst() else { return nil }
        if shared[filter]?.queue.isEmpty == true { shared[filter]?.queue.removeAll() }
        sharedBacklog -= 1
        return first
    }

    /// Hands the waiting messages to the members that have room, one each in turn.
    private mutating func dispatch(_ filter: Bytes) {
        while let member = shared[filter]?.ready.first, let id = takeFirst(of: filter) {
            guard let message = messages[id], !message.isExpired(at: time),
                let (subscription, prefetch) = sessions.read(member, { ($0.subscriptions[filter], $0.sharedPrefetch) }),
                let subscription
            else {
                losses.expired += 1
                messages.release(id)
                continue
            }
            let held = (shared[filter]?.members[member] ?? 0) + 1
            shared[filter]?.members[member] = held
            shared[filter]?.ready.popFirst()
            if held < prefetch { shared[filter]?.ready.append(member) }
            let item = QueuedMessage(
                message: id, subscriptionID: subscription.identifier, qos: min(message.qos, subscription.options.qos),
                retain: message.retain && subscription.options.retainAsPublished)
            append(item, to: member, from: filter)
        }
    }
}

extension DeliveryQueue {
    /// The numbers that no connection has sent.
    fileprivate var unsent: Range<UInt64> { min(max(first, sentThrough + 1), next)..<next }
}
