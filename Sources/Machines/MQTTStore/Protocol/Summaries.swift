package import MQTT
package import Primitives

/// The totals of a store, for operators.
package struct MQTTStoreSummary: Hashable, Sendable {
    package struct Shared: Hashable, Sendable {
        package let filter: Bytes
        package let members: Int
        /// The messages that no member holds.
        package let waiting: Int
        /// The size of the waiting messages; nil for a store of version 1.
        package let waitingBytes: Int?
    }

    static let sharedLimit = 1_000

    package var sessions = 0
    package var connected = 0
    package var subscriptions = 0
    package var sharedSubscriptions = 0
    /// The unfinished deliveries of all sessions and shared subscriptions.
    package var queued = 0
    package var retained = 0
    package var retainedBytes = 0
    /// The size of all stored messages, and of the log entries that hold them.
    package var messageBytes = 0
    package var logBytes = 0
    /// `MQTTStoreMachine.freeBytes`, clamped to 0; nil for a store of version 1.
    package var freeBytes: Int?
    package var losses = MQTTStoreLosses()
    /// The shared subscriptions with the longest backlogs.
    package var shared: [Shared] = []

    package init() {}

    package init(_ machine: MQTTStoreMachine, listsShared: Bool) {
        let queues = machine.queues
        sessions = queues.sessions.count
        subscriptions = queues.subscriptionCount
        connected = machine.gateways.records.values.reduce(0) { $0 + $1.sessions.count }
        sharedSubscriptions = queues.shared.count
        queued = queues.sessions.unfinished + queues.sharedBacklog
        retained = machine.retained.count
        retainedBytes = machine.retained.bytes
        messageBytes = queues.messages.bytes
        logBytes = queues.messages.pinnedBytes
        losses = queues.losses
        let hasSizes = machine.rules.hasExtendedFrames
        freeBytes = hasSizes ? max(0, machine.freeBytes) : nil
        guard listsShared else { return }
        let all = queues.shared.lazy.map {
            Shared(
                filter: $0, members: $1.members.count, waiting: $1.queue.count, waitingBytes: hasSizes ? $1.bytes : nil)
        }
        shared = all.smallest(MQTTStoreSummary.sharedLimit) {
            $0.waiting == $1.waiting ? $0.filter.precedes($1.filter) : $0.waiting > $1.waiting
        }
    }

    private static var counts: [WritableKeyPath<MQTTStoreSummary, Int>] {
        [
            \.sessions, \.connected, \.subscriptions, \.sharedSubscriptions, \.queued, \.retained, \.retainedBytes,
            \.messageBytes, \.logBytes,
        ]
    }

    func encode(into writer: inout ByteWriter) {
        for count in MQTTStoreSummary.counts { writer.put(self[keyPath: count]) }
        for loss in [losses.expired, losses.overflowed, losses.abandoned] { writer.put(loss) }
        writer.put(shared) {
            $0.put($1.filter)
            $0.put($1.members)
            $0.put($1.waiting)
            if let bytes = $1.waitingBytes { $0.put(bytes) }
        }
        if let freeBytes { writer.put(freeBytes) }
    }

    init(decoding reader: inout ByteReader, hasSizes: Bool) throws(DecodingFailure) {
        for count in MQTTStoreSummary.counts { self[keyPath: count] = try reader.number() }
        losses.expired = try reader.number()
        losses.overflowed = try reader.number()
        losses.abandoned = try reader.number()
        shared = try reader.list { reader throws(DecodingFailure) in
            Shared(
                filter: try reader.name(), members: try reader.number(), waiting: try reader.number(),
                waitingBytes: hasSizes ? try reader.number() as Int : nil)
        }
        freeBytes = hasSizes ? try reader.number() as Int : nil
    }
}

/// Selects one page of sessions.
package struct SessionSelection: Hashable, Sendable {
    package enum Order: UInt8, Sendable {
        case clientID, mostMessages
        case mostBytes
    }

    package static let maxLimit = 10_000

    package var prefix = Bytes()
    /// Select only the session whose identifier is `prefix`, and list its subscriptions.
    package var isExact = false
    /// The last client identifier of the previous page.
    package var after = Bytes()
    package var order = Order.clientID
    package var limit = 100

    package init() {}

    func encode(into writer: inout ByteWriter) {
        writer.put(prefix)
        writer.put(isExact)
        writer.put(after)
        writer.write(order.rawValue)
        writer.put(limit)
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        prefix = try reader.name()
        isExact = try reader.flag()
        after = try reader.name()
        guard let order = Order(rawValue: try reader.read()) else { throw .invalid("order of sessions") }
        self.order = order
        limit = min(try reader.number(), SessionSelection.maxLimit)
    }
}

/// One session, for operators.
package struct SessionSummary: Hashable, Sendable {
    package let clientID: Bytes
    package let user: Bytes
    /// The node of its connection; nil while it is offline.
    package let node: NodeID?
    /// When its client last connected or disconnected.
    package let since: WallTime
    /// The session expiry interval, in seconds.
    package let expiry: UInt32
    /// Its unfinished deliveries.
    package let queued: Int
    /// The size of the queued messages; nil for a store of version 1.
    package let queuedBytes: Int?
    /// Empty if it has no will.
    package let willTopic: Bytes
    package let subscriptionCount: Int
    /// Only for an exact selection.
    package let subscriptions: [MQTTSubscription]

    init(_ session: StoredSession, isDetailed: Bool, rules: MQTTStoreRules) {
        queuedBytes = rules.hasExtendedFrames ? session.queuedBytes : nil
        clientID = session.clientID
        user = session.user
        node = session.connection?.gateway.node
        since = session.since
        expiry = min(session.expiry, rules.expiryLimit ?? .max)
        queued = session.queue.unfinished
        willTopic = session.will?.topic ?? Bytes()
        subscriptionCount = session.subscriptions.count
        subscriptions = isDetailed ? session.sortedSubscriptions : []
    }

    func encode(into writer: inout ByteWriter) {
        writer.put(clientID)
        writer.put(user)
        writer.put(optional: node.map { UInt32($0.rawValue) })
        writer.put(since)
        writer.put(expiry)
        writer.put(queued)
        writer.put(willTopic)
        writer.put(subscriptionCount)
        writer.put(subscriptions)
        if let queuedBytes { writer.put(queuedBytes) }
    }

    init(decoding reader: inout ByteReader, hasSize: Bool) throws(DecodingFailure) {
        clientID = try reader.name()
        user = try reader.name()
        node = try reader.optionalNumber().map { NodeID(UInt16(truncatingIfNeeded: $0)) }
        since = try reader.time()
        expiry = try reader.number()
        queued = try reader.number()
        willTopic = try reader.name()
        subscriptionCount = try reader.number()
        subscriptions = try reader.subscriptions()
        queuedBytes = hasSize ? try reader.number() as Int : nil
    }
}

extension Sequence {
    /// The first `limit` elements in an order, found without sorting all of them.
    func smallest(_ limit: Int, by precedes: (Element, Element) -> Bool) -> [Element] {
        var candidates: [Element] = []
        var bound: Element?
        for element in self where bound.map({ precedes(element, $0) }) ?? true {
            candidates.append(element)
            guard candidates.count > 2 * limit else { continue }
            candidates = Array(candidates.sorted(by: precedes).prefix(limit))
            bound = candidates.last
        }
        return Array(candidates.sorted(by: precedes).prefix(limit))
    }
}
