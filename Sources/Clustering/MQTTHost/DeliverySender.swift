import MQTTStore
import Primitives
import Replication

/// Sends the messages of connected sessions from an MQTT store's leader to their gateways.
final class DeliverySender {
    /// How long a client may block its own deliveries by not acknowledging the oldest, before it is disconnected.
    private static let blockLimit = Interval.seconds(30)

    private unowned let store: HostedMQTTStore
    private let entries: MQTTStoreEntryCache
    /// The cursor of each connected session.
    private var cursors: [UInt64: DeliveryCursor] = [:]
    /// The sessions that can get nothing more until delivery `number` is finished, although later ones already are.
    private var blocked: [UInt64: (number: UInt64, since: Instant)] = [:]
    /// The work done since the leader last charged it to its `WorkPause`.
    var work = 0

    init(_ store: HostedMQTTStore, _ entries: MQTTStoreEntryCache) {
        self.store = store
        self.entries = entries
    }

    /// Whether any session is blocked, so that `closeBlocked` must be called later.
    var needsTimer: Bool { !blocked.isEmpty }

    func follow(_ session: UInt64, connection: UInt64, _ attachment: GatewayAttachment) {
        unfollow(session)
        cursors[session] = DeliveryCursor(session: session, connection: connection, attachment)
        schedule(session)
    }

    func unfollow(_ session: UInt64) {
        guard let cursor = cursors.removeValue(forKey: session) else { return }
        cursor.forget(below: .max)
        cursor.hasEnded = true
        blocked[session] = nil
    }

    func unfollowSessions(of attachment: GatewayAttachment) {
        for (session, cursor) in cursors where cursor.attachment === attachment { unfollow(session) }
    }

    func schedule(_ session: UInt64) {
        guard let cursor = cursors[session], !cursor.isScheduled else { return }
        cursor.isScheduled = true
        cursor.attachment.ready.append(cursor)
    }

    /// Sends a session's next messages, as far as its window allows and their entries are in memory.
    func deliver(_ cursor: DeliveryCursor) {
        cursor.isScheduled = false
        guard !cursor.hasEnded, let queue = store.machine.queues.sessions.read(cursor.session, { $0.queue }) else {
            return
        }
        let attachment = cursor.attachment
        let time = store.replica.time
        cursor.noteFinished(in: queue, now: store.service.host.now)
        var hasSkipped = cursor.next < queue.first && cursor.next > 0
        cursor.next = max(cursor.next, queue.first)
        // Wills need no packet identifiers, so no window applies: one for an unavailable queue must not block others.
        let isWills = cursor.session == StoredSession.wills
        let start = cursor.next
        let end = isWills ? queue.next : min(queue.next, queue.first + DeliveryQueue.window)
        if isWills && queue.hasGaps { work += Int(start - queue.first) / 16 }
        while cursor.next < end {
            guard let item = queue[cursor.next] else {
                cursor.noteSent(nil)
                hasSkipped = true
                continue
            }
            guard cursor.hasCapacity else { break }
            let message = item.state == .waiting ? store.machine.queues.messages[item.message] : nil
            let isKept = message.map(isLarge) ?? false
            let position = message.map { message in
                attachment.position(of: message.id, isKept: isKept) { entries.content(of: message) }
            }
            guard let position = position ?? 0 else {
                awaitEntries(of: cursor, queue, below: min(end, cursor.next + DeliveryQueue.window))
                break
            }
            let delivery = MQTTStoreDelivery(
                to: cursor.connection, number: cursor.next, item, position: position,
                isDuplicate: cursor.next <= queue.sentThrough, age: message?.age(at: time) ?? 0)
            attachment.write(.delivery(delivery))
            cursor.noteSent(message, isKept: isKept)
        }
        if hasSkipped { attachment.write(.progress(connection: cursor.connection, number: cursor.next - 1)) }
        work += MQTTStoreWork.delivery * Int(cursor.next - start)
        if queue.hasGaps && isBlocked(cursor, queue) && blocked[cursor.session]?.number != queue.first {
            blocked[cursor.session] = (queue.first, store.service.host.now)
        }
    }

    /// Whether the message is so large that gateways cache it, instead of receiving it in each frame that needs it.
    func isLarge(_ message: StoredMessage) -> Bool {
        message.length >= KeptMessages.threshold && store.machine.rules.hasExtendedFrames
    }

    private func awaitEntries(of cursor: DeliveryCursor, _ queue: DeliveryQueue, below end: UInt64) {
        var indices: [LogIndex] = []
        for number in cursor.next..<end {
            guard let item = queue[number], item.state == .waiting,
                let index = store.machine.queues.messages[item.message]?.index, index != indices.last
            else { continue }
            indices.append(index)
        }
        cursor.isScheduled = true
        // Deliver as soon as the read completes, not at the next flush, because the next read may evict the entry.
        entries.read(indices) { [unowned self] in deliver(cursor) }
    }

    // MARK: Missing acknowledgements

    /// Whether the client could take another message, but no packet identifier is free until the oldest is finished.
    private func isBlocked(_ cursor: DeliveryCursor, _ queue: DeliveryQueue) -> Bool {
        let end = queue.first + DeliveryQueue.window
        guard cursor.next == end, queue.next > end, cursor.session != StoredSession.wills,
            store.machine.rules.hasExtendedFrames,
            let slots = store.machine.queues.sessions.read(cursor.session, { Int($0.receiveMaximum) })
        else { return false }
        return (queue.first..<end).count { queue[$0] != nil } < min(slots, Int(DeliveryQueue.window))
    }

    /// Disconnects the clients that have been blocked for too long, because MQTT resends only on a new connection.
    func closeBlocked(now: Instant) {
        let due = blocked.filter { now >= $0.value.since + DeliverySender.blockLimit }
        for (session, block) in due.sorted(by: { $0.key < $1.key }) {
            blocked[session] = nil
            guard let cursor = cursors[session],
                store.machine.queues.sessions.read(session, { $0.queue.first }) == block.number
            else { continue }
            cursor.attachment.write(.closed(connection: cursor.connection, .blocked))
        }
    }
}
