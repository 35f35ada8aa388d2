import MQTTStore
import Primitives
import Replication

/// Sends the messages of connected sessions from an MQTT store's leader to their gateways.
final class DeliverySender {
    /// How long a client may block its own deliveries by not acknowledging the oldest, before it is disconnected.
    private static let blockLimit = Interval.seconds(30)

    private unowned let mqttStore: HostedMQTTStore
    private let entryCache: MQTTStoreEntryCache
    private var cursors: [UInt64: DeliveryCursor] = [:]
    /// The sessions that can get nothing more until delivery `number` is finished, although later ones already are.
    private var blockedSessions: [UInt64: (number: UInt64, since: Instant)] = [:]
    /// The work done since the leader last charged it to its `WorkPause`.
    var work = 0

    init(_ mqttStore: HostedMQTTStore, _ entryCache: MQTTStoreEntryCache) {
        self.mqttStore = mqttStore
        self.entryCache = entryCache
    }

    /// Whether any session is blocked, so that `closeBlocked` must be called later.
    var needsTimer: Bool { !blockedSessions.isEmpty }

    func startDelivering(_ session: UInt64, connection: UInt64, _ attachment: GatewayAttachment) {
        stopDelivering(session)
        cursors[session] = DeliveryCursor(session: session, connection: connection, attachment)
        schedule(session)
    }

    func stopDelivering(_ session: UInt64) {
        guard let cursor = cursors.removeValue(forKey: session) else { return }
        cursor.forget(below: .max)
        cursor.hasEnded = true
        blockedSessions[session] = nil
    }

    func stopDeliveries(of attachment: GatewayAttachment) {
        for (session, cursor) in cursors where cursor.attachment === attachment { stopDelivering(session) }
    }

    func schedule(_ session: UInt64) {
        guard let cursor = cursors[session], !cursor.isScheduled else { return }
        cursor.isScheduled = true
        cursor.attachment.ready.append(cursor)
    }

    /// Sends a session's next messages, as far as its window allows and their entries are in memory.
    func deliver(_ cursor: DeliveryCursor) {
        cursor.isScheduled = false
        guard !cursor.hasEnded, let queue = mqttStore.machine.queues.sessions.read(cursor.session, { $0.queue }) else {
            return
        }
        let attachment = cursor.attachment
        let time = mqttStore.replica.time
        cursor.noteFinished(in: queue, now: mqttStore.service.host.now)
        var hasSkipped = cursor.next < queue.first && cursor.next > 0
        cursor.next = max(cursor.next, queue.first)
        // Wills need no packet identifiers, so no window applies: one for an unavailable queue must not block others.
        // The cursor's window in bytes does apply, so once 2 MiB of wills are stuck, all later ones wait too.
        let isWillSession = cursor.session == StoredSession.wills
        let start = cursor.next
        let end = isWillSession ? queue.next : min(queue.next, queue.first + DeliveryQueue.window)
        if isWillSession && queue.hasGaps { work += Int(start - queue.first) / 16 }
        while cursor.next < end {
            guard let item = queue[cursor.next] else {
                cursor.noteSent(nil)
                hasSkipped = true
                continue
            }
            guard cursor.hasCapacity else { break }
            let message = item.state == .waiting ? mqttStore.machine.queues.messages[item.message] : nil
            let isCachedByGateway = message.map(isLarge) ?? false
            let position = message.map { message in
                attachment.position(of: message.id, isCachedByGateway: isCachedByGateway) {
                    entryCache.content(of: message)
                }
            }
            guard let position = position ?? 0 else {
                awaitEntries(of: cursor, queue, below: min(end, cursor.next + DeliveryQueue.window))
                break
            }
            let delivery = MQTTStoreDelivery(
                to: cursor.connection, number: cursor.next, item, position: position,
                isDuplicate: cursor.next <= queue.sentThrough, age: message?.age(at: time) ?? 0)
            attachment.write(.delivery(delivery))
            cursor.noteSent(message, isCachedByGateway: isCachedByGateway)
        }
        if hasSkipped { attachment.write(.progress(connection: cursor.connection, number: cursor.next - 1)) }
        work += MQTTStoreWork.delivery * Int(cursor.next - start)
        if queue.hasGaps && isBlocked(cursor, queue) && blockedSessions[cursor.session]?.number != queue.first {
            blockedSessions[cursor.session] = (queue.first, mqttStore.service.host.now)
        }
    }

    /// Whether the message is so large that gateways cache it, instead of receiving it in each frame that needs it.
    func isLarge(_ message: StoredMessage) -> Bool {
        message.length >= GatewayMessageCache.threshold && mqttStore.machine.rules.hasExtendedFrames
    }

    private func awaitEntries(of cursor: DeliveryCursor, _ queue: DeliveryQueue, below end: UInt64) {
        var indices: [LogIndex] = []
        for number in cursor.next..<end {
            guard let item = queue[number], item.state == .waiting,
                let index = mqttStore.machine.queues.messages[item.message]?.index, index != indices.last
            else { continue }
            indices.append(index)
        }
        cursor.isScheduled = true
        // Deliver as soon as the read completes, not at the next flush, because the next read may evict the entry.
        entryCache.read(indices) { [unowned self] in deliver(cursor) }
    }

    // MARK: Missing acknowledgements

    /// Whether the client could take another message, but no packet identifier is free until the oldest is finished.
    private func isBlocked(_ cursor: DeliveryCursor, _ queue: DeliveryQueue) -> Bool {
        let end = queue.first + DeliveryQueue.window
        guard cursor.next == end, queue.next > end, cursor.session != StoredSession.wills,
            mqttStore.machine.rules.hasExtendedFrames,
            let receiveSlots = mqttStore.machine.queues.sessions.read(cursor.session, { Int($0.receiveMaximum) })
        else { return false }
        return (queue.first..<end).count { queue[$0] != nil } < min(receiveSlots, Int(DeliveryQueue.window))
    }

    /// Disconnects the clients that have been blocked for too long, because MQTT resends only on a new connection.
    func closeBlocked(now: Instant) {
        let due = blockedSessions.filter { now >= $0.value.since + DeliverySender.blockLimit }
        for (session, block) in due.sorted(by: { $0.key < $1.key }) {
            blockedSessions[session] = nil
            guard let cursor = cursors[session],
                mqttStore.machine.queues.sessions.read(session, { $0.queue.first }) == block.number
            else { continue }
            cursor.attachment.write(.closed(connection: cursor.connection, .blocked))
        }
    }
}
