import MQTT
package import Primitives

/// The messages that have left the store without being delivered.
/// A *row* is one queued message. *Work* is the cost of applying the current entry, in `MQTTStoreWork` units.
package struct MQTTStoreLosses: Hashable, Sendable {
    /// Their expiry interval passed while their session was offline, or while they were retained.
    package internal(set) var expired: UInt64 = 0
    /// A limit was reached, and they were dropped or refused.
    package internal(set) var overflowed: UInt64 = 0
    /// Their session or shared subscription ended.
    package internal(set) var abandoned: UInt64 = 0

    package init() {}
}

/// The sessions and shared subscriptions that match a message's topic.
struct MessageRecipients {
    /// Those that have room for the message.
    var sessions: [SubscriptionIndex.Recipient]
    var filters: [Bytes]
    var fullSessions: [UInt64] = []
    var fullFilters: [Bytes] = []
    /// Whether the store has too little room for a copy for each.
    var isStoreFull = false

    var fullCount: Int { fullSessions.count + fullFilters.count }
    var count: Int { sessions.count + filters.count + fullCount }
}

/// The sessions, their subscriptions and their messages. It routes messages, and counts every reference to them.
package struct SessionQueues: Sendable {
    package internal(set) var sessions = SessionTable()
    package internal(set) var messages = StoredMessages()
    package internal(set) var index = SubscriptionIndex()
    /// By the whole filter, including `$share/NAME/`.
    package internal(set) var shared: [Bytes: SharedSubscription] = [:]
    package internal(set) var losses = MQTTStoreLosses()
    package internal(set) var sharedBacklog = 0
    package private(set) var subscriptionCount = 0
    private(set) var subscriptionSize = 0
    /// The time of the entry that is being applied.
    var time = WallTime.zero
    var effects: [MQTTStoreEffect] = []
    /// See `MQTTStoreMachine.work`.
    var work = 0
    var rules = MQTTStoreRules.first
    /// The message IDs that ended sessions and shared subscriptions still reference, until `cleanUp` releases them.
    var abandoned: [UInt64] = []
    /// The sessions of lost nodes that may still hold messages of shared subscriptions.
    var returning = Ring<UInt64>()
    var retired = RetiredSubscriptions()
    var offer: OfferRouting?
    var openOffers = OpenOffers()

    var rows: Int { sessions.rows + sharedBacklog }
    var needsCleanUp: Bool { !abandoned.isEmpty || !returning.isEmpty || !retired.isEmpty }

    /// Counts work only from version 2 on. Version 1's count decides how many sessions an entry ends, so it is frozen.
    mutating func charge(_ units: Int) {
        if rules.splitsLongJobs { work += units }
    }

    /// Continues the deferred cleanup of ended connections and sessions, until the entry's work reaches `limit`.
    mutating func cleanUp(until limit: Int) {
        while work < limit, let number = returning.popFirst() {
            work += MQTTStoreWork.lookup
            returnSharedMessages(of: number)
            if returning.isEmpty { returning.removeAll() }
        }
        while work < limit, let message = abandoned.popLast() {
            work += MQTTStoreWork.delivery
            messages.release(message)
            if abandoned.isEmpty { abandoned = [] }
        }
        while work < limit, let part = retired.take(atMost: (limit - work) / MQTTStoreWork.topic + 1) {
            work += MQTTStoreWork.topic * part.filters.count + MQTTStoreWork.scan(part.compared)
            for filter in part.filters {
                count(filter, by: -1)
                emit(index.set(nil, for: filter, of: part.session))
            }
        }
    }

    private mutating func abandon(_ message: UInt64) {
        losses.abandoned += 1
        if rules.splitsLongJobs { abandoned.append(message) } else { messages.release(message) }
    }

    // MARK: Queues

    /// Appends a message to a session's queue, which takes over one reference to it.
    ///
    /// - Parameter filter: the shared subscription that the message comes from.
    mutating func append(_ item: QueuedMessage, length: Int, to number: UInt64, from filter: Bytes? = nil) {
        let isConnected = sessions.update(number) { session in
            if let filter { session.sharedDeliveries[session.queue.next] = filter }
            session.queue.append(item)
            session.queuedBytes += length
            return session.connection != nil
        }
        if isConnected == true || number == StoredSession.wills { effects.append(.ready(session: number)) }
    }

    mutating func append(_ replay: RetainedReplay, to number: UInt64) {
        guard !replay.items.isEmpty else { return }
        sessions.update(number) { session in
            for item in replay.items {
                session.queuedBytes += messages.addReferences(to: item.message)
                session.queue.append(item)
            }
        }
        effects.append(.ready(session: number))
    }

    /// Moves a delivery on to a later state, and releases its message.
    mutating func advance(_ delivery: UInt64, of number: UInt64, to state: QueuedMessage.State) {
        let change = sessions.update(number) { session -> (filter: Bytes?, prefetch: Int?)? in
            guard let item = session.queue.advance(delivery, to: state) else { return nil }
            if item.state == .waiting { session.queuedBytes -= messages.release(item.message) }
            return (
                state == .done ? session.sharedDeliveries.removeValue(forKey: delivery) : nil,
                session.connection == nil ? nil : session.sharedPrefetch
            )
        }
        guard let change = change ?? nil else { return }
        if state == .done { effects.append(.ready(session: number)) }
        guard let filter = change.filter, let heldCount = shared[filter]?.members[number] else { return }
        shared[filter]?.members[number] = heldCount - 1
        guard heldCount == change.prefetch else { return }
        shared[filter]?.ready.append(number)
        dispatch(filter)
    }

    /// - Parameter freeRows: how many more rows all queues may have.
    mutating func recipients(
        of message: StoredMessage, topic: Bytes, from publisher: UInt64?, limits: MQTTStoreLimits, freeRows: Int
    ) -> MessageRecipients {
        var (recipients, filters) = index.recipients(of: topic, isKept: message.isKeptForSessions, from: publisher)
        if !message.isKeptForSessions { filters.removeAll { !hasConnectedMember($0) } }
        if !retired.isEmpty { recipients.removeAll { retired.contains($0.session) } }
        offer?.address(&recipients, &filters)
        let count = recipients.count + filters.count
        work += count
        charge((MQTTStoreWork.delivery - 1) * count)
        // In a full store, refuse only for offline or lagging sessions, so that fast clients are not affected.
        let isStoreFull = count > freeRows
        let limit = isStoreFull ? min(limits.queuedMessages, Int(DeliveryQueue.window)) : limits.queuedMessages
        var fullSessions: [UInt64] = []
        var fullFilters: [Bytes] = []
        recipients.removeAll { recipient in
            let isFull = sessions.read(recipient.session) {
                $0.queue.count - $0.queue.replayed >= limit || (isStoreFull && $0.connection == nil)
            }
            if isFull != false { fullSessions.append(recipient.session) }
            return isFull != false
        }
        filters.removeAll { filter in
            let isFull = shared[filter]?.queue.count ?? limit >= limit
            if isFull { fullFilters.append(filter) }
            return isFull
        }
        offer?.admit(&recipients, &filters)
        return MessageRecipients(
            sessions: recipients, filters: filters, fullSessions: fullSessions, fullFilters: fullFilters,
            isStoreFull: isStoreFull)
    }

    /// Gives a message to the recipients that have room for it.
    mutating func append(_ message: StoredMessage, to recipients: MessageRecipients) {
        messages.addReferences(recipients.sessions.count + recipients.filters.count, to: message.id)
        for recipient in recipients.sessions {
            let item = QueuedMessage(
                message: message.id, subscriptionID: recipient.subscriptionID,
                qos: min(message.qos, recipient.options.qos),
                retain: message.retain && recipient.options.retainAsPublished)
            append(item, length: message.length, to: recipient.session)
        }
        for filter in recipients.filters { append(message.id, length: message.length, toShared: filter) }
    }

    // MARK: Expiry

    /// Removes expired messages from the head of an offline session's unsent ones, until the work reaches `limit`.
    ///
    /// - Returns: when the first remaining message expires.
    mutating func expire(inSession number: UInt64, until limit: Int) -> WallTime? {
        var removedCount = 0
        var remainingBudget = (limit - work) / MQTTStoreWork.lookup + 1
        let expiry = sessions.update(number) { session -> WallTime? in
            guard session.connection == nil else { return nil }
            for delivery in session.queue.unsent {
                guard let item = session.queue[delivery], item.state == .waiting else { continue }
                let expiry = messages[item.message]?.expiresAt
                guard let expiry, expiry < time, remainingBudget > 0 else { return expiry }
                _ = session.queue.advance(delivery, to: .done)
                session.queuedBytes -= messages.release(item.message)
                removedCount += 1
                remainingBudget -= 1
            }
            return nil
        }
        losses.expired += UInt64(removedCount)
        charge(MQTTStoreWork.lookup * (1 + removedCount))
        return expiry ?? nil
    }

    /// Like `expire(inSession:until:)`, for a shared subscription.
    mutating func expire(inShared filter: Bytes, until limit: Int) -> WallTime? {
        defer { charge(MQTTStoreWork.lookup) }
        while let first = shared[filter]?.queue.first, let expiry = messages[first]?.expiresAt {
            guard expiry < time, work < limit else { return expiry }
            _ = takeFirst(of: filter)
            losses.expired += 1
            messages.release(first)
        }
        return nil
    }

    // MARK: Subscriptions

    mutating func subscribe(_ subscription: MQTTSubscription, for number: UInt64) {
        let filter = subscription.filter
        charge(MQTTStoreWork.topic)
        let isNew = sessions.update(number) { $0.subscriptions.updateValue(subscription, forKey: filter) == nil }
        if isNew == true { count(filter, by: 1) }
        guard subscription.isShared else { return emit(index.set(subscription, for: filter, of: number)) }
        guard isNew == true else { return }
        join(filter, number)
        markReady(of: number, to: filter)
    }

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

    /// Decodes the output of `RetiredSubscriptions.encode`. The sessions must have been restored.
    mutating func restoreRetired(_ reader: inout ByteReader) throws(DecodingFailure) {
        for _ in 0..<(try reader.count()) {
            let number: UInt64 = try reader.number()
            guard number <= sessions.lastNumber, sessions[number] == nil, !retired.contains(number) else {
                throw .invalid("ended session")
            }
            var subscriptions: [Bytes: MQTTSubscription] = [:]
            for subscription in try reader.subscriptions() {
                guard !subscription.isShared, subscriptions[subscription.filter] == nil else {
                    throw .invalid("subscription of an ended session")
                }
                subscriptions[subscription.filter] = subscription
                count(subscription.filter, by: 1)
                _ = index.set(subscription, for: subscription.filter, of: number)
            }
            retired.add(subscriptions, of: number)
        }
        guard !retired.isEmpty || !reader.isAtEnd else { throw .invalid("bytes after the snapshot") }
    }

    mutating func unsubscribe(_ filter: Bytes, for number: UInt64) {
        guard sessions.update(number, { $0.subscriptions.removeValue(forKey: filter) != nil }) == true else { return }
        count(filter, by: -1)
        charge(MQTTStoreWork.topic)
        guard Topic.isShared(filter) else { return emit(index.set(nil, for: filter, of: number)) }
        shared[filter]?.members[number] = nil
        removeFromRotation(number, from: filter)
        guard shared[filter]?.members.isEmpty == true, let endedSubscription = shared.removeValue(forKey: filter) else {
            return
        }
        for message in endedSubscription.queue { abandon(message) }
        sharedBacklog -= endedSubscription.queue.count
        charge(MQTTStoreWork.scan(endedSubscription.queue.count))
        emit(index.setShared(filter, exists: false))
    }

    mutating func remove(_ number: UInt64) {
        invariant(sessions[number]?.connection == nil, "a session is disconnected before it is removed")
        returnSharedMessages(of: number)
        let total: Int = sessions.read(number) { $0.subscriptions.count } ?? 0
        if rules.splitsLongJobs && total > RetiredSubscriptions.threshold {
            charge(MQTTStoreWork.scan(total))
            for filter in sharedFilters(of: number) { unsubscribe(filter, for: number) }
        } else {
            for subscription in sessions[number]?.sortedSubscriptions ?? [] {
                unsubscribe(subscription.filter, for: number)
            }
        }
        guard let session = sessions.remove(number) else { return }
        retired.add(session.subscriptions, of: number)
        for delivery in session.queue.first..<session.queue.next {
            if let item = session.queue[delivery], item.state == .waiting { abandon(item.message) }
        }
        charge(MQTTStoreWork.connection + MQTTStoreWork.scan(session.queue.count))
        if let will = session.will { messages.release(will.message) }
    }

    private mutating func count(_ filter: Bytes, by change: Int) {
        subscriptionCount += change
        subscriptionSize += change * (16 + filter.count)
    }

    private mutating func emit(_ effect: MQTTStoreEffect?) {
        if let effect { effects.append(effect) }
    }

    // MARK: Shared subscriptions

    /// Appends a message to a shared subscription that exists, which takes over one reference to it.
    mutating func append(_ message: UInt64, length: Int, toShared filter: Bytes) {
        shared[filter]?.bytes += length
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
        if shared[filter] == nil { emit(index.setShared(filter, exists: true)) }
        let heldCount = sessions.read(number) { $0.sharedMessageCount(from: filter) }
        shared[filter, default: SharedSubscription()].members[number] = heldCount
    }

    private mutating func removeFromRotation(_ number: UInt64, from filter: Bytes) {
        charge(MQTTStoreWork.scan(shared[filter]?.ready.count ?? 0))
        shared[filter]?.removeFromRotation { $0 == number }
    }

    func sharedFilters(of number: UInt64) -> [Bytes] {
        guard !shared.isEmpty else { return [] }
        let filters = sessions.read(number) { $0.subscriptions.keys.filter(Topic.isShared) }
        return (filters ?? []).sorted { $0.precedes($1) }
    }

    /// Lets a session that has just connected take messages from its shared subscriptions.
    mutating func resumeShared(of number: UInt64) {
        for filter in sharedFilters(of: number) { markReady(of: number, to: filter) }
    }

    private mutating func markReady(of number: UInt64, to filter: Bytes) {
        guard let heldCount = shared[filter]?.members[number],
            sessions.read(number, { $0.connection != nil && heldCount < $0.sharedPrefetch }) == true
        else { return }
        shared[filter]?.ready.append(number)
        dispatch(filter)
    }

    /// Removes a disconnected session from the round-robin of its shared subscriptions.
    mutating func suspendShared(of number: UInt64) {
        for filter in sharedFilters(of: number) { removeFromRotation(number, from: filter) }
        returnSharedMessages(of: number)
    }

    /// Suspends all sessions of a lost node at once, so that none gets the messages that `cleanUp` returns.
    mutating func suspendShared(ofLost numbers: [UInt64]) {
        let lost = Set(numbers)
        for filter in Set(numbers.flatMap(sharedFilters)) {
            work += shared[filter]?.ready.count ?? 0
            shared[filter]?.removeFromRotation(where: lost.contains)
        }
        for number in numbers where sessions.read(number, { $0.sharedDeliveries.isEmpty }) == false {
            returning.append(number)
        }
    }

    /// Returns the messages of an offline session to their shared subscriptions. A QoS 2 message that may have been
    /// sent stays, because it must not reach a second client (MQTT-4.8.2-4).
    mutating func returnSharedMessages(of number: UInt64) {
        let sharedDeliveries = sessions.update(number) { session -> [(key: UInt64, value: Bytes)] in
            guard session.connection == nil else { return [] }
            defer { session.sharedDeliveries = [:] }
            return session.sharedDeliveries.sorted { $0.key > $1.key }
        }
        charge(MQTTStoreWork.sharedMessage * (sharedDeliveries?.count ?? 0))
        var filters: [Bytes] = []
        for (delivery, filter) in sharedDeliveries ?? [] where shared[filter] != nil {
            if shared[filter]?.members[number] != nil { shared[filter]?.members[number] = 0 }
            let returnedMessage = sessions.update(number) { session -> StoredMessage? in
                guard let item = session.queue[delivery], item.state == .waiting,
                    item.qos != .exactlyOnce || delivery > session.queue.sentThrough,
                    let message = messages[item.message]
                else { return nil }
                _ = session.queue.advance(delivery, to: .done)
                session.queuedBytes -= message.length
                return message
            }
            guard let message = returnedMessage ?? nil else { continue }
            shared[filter]?.queue.prepend(message.id)
            shared[filter]?.bytes += message.length
            sharedBacklog += 1
            if !filters.contains(filter) { filters.append(filter) }
        }
        for filter in filters { dispatch(filter) }
    }

    private mutating func takeFirst(of filter: Bytes) -> StoredMessage? {
        guard let index = shared.index(forKey: filter), let id = shared.values[index].queue.popFirst() else {
            return nil
        }
        let message = messages[id]
        if shared.values[index].queue.isEmpty { shared.values[index].queue.removeAll() }
        shared.values[index].bytes -= message?.length ?? 0
        sharedBacklog -= 1
        charge(MQTTStoreWork.sharedMessage)
        return message
    }

    /// Distributes the waiting messages round-robin to the members that have room.
    private mutating func dispatch(_ filter: Bytes) {
        while let member = shared[filter]?.ready.first, let message = takeFirst(of: filter) {
            guard !message.isExpired(at: time),
                let (subscription, prefetch) = sessions.read(member, { ($0.subscriptions[filter], $0.sharedPrefetch) }),
                let subscription
            else {
                losses.expired += 1
                messages.release(message.id)
                continue
            }
            let heldCount = (shared[filter]?.members[member] ?? 0) + 1
            shared[filter]?.members[member] = heldCount
            shared[filter]?.ready.popFirst()
            if heldCount < prefetch { shared[filter]?.ready.append(member) }
            let item = QueuedMessage(
                message: message.id, subscriptionID: subscription.identifier,
                qos: min(message.qos, subscription.options.qos),
                retain: message.retain && subscription.options.retainAsPublished)
            append(item, length: message.length, to: member, from: filter)
        }
    }
}
