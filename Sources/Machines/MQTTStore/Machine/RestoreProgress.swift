import MQTT
import Primitives

struct RestoreProgress: Sendable {
    /// The IDs of the restored messages, by their keys in the backup. Each holds a reference.
    var messages: [UInt64: UInt64] = [:]
    /// The number of deliveries restored so far, for each session and shared subscription that the restore created.
    var positions: [RestoreCommand.QueueOwner: Int] = [:]

    func encode(into writer: inout ByteWriter) {
        writer.put(messages.sorted { $0.key < $1.key }) {
            $0.put($1.key)
            $0.put($1.value)
        }
        let rows = positions.map { owner, position in
            var row = ByteWriter(capacity: 64)
            owner.encode(into: &row)
            row.put(position)
            return row.take()
        }
        writer.put(rows.sorted { $0.precedes($1) }) { $0.write($1) }
    }
}

extension RestoreProgress {
    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        for _ in 0..<(try reader.count()) {
            let key: UInt64 = try reader.number()
            messages[key] = try reader.number() as UInt64
        }
        for _ in 0..<(try reader.count()) {
            let owner = try RestoreCommand.QueueOwner(decoding: &reader)
            positions[owner] = try reader.number() as Int
        }
    }
}

extension MQTTStoreMachine {
    /// - Returns: `notFound` if the record is skipped because the store already has its contents.
    mutating func restore(_ command: RestoreCommand, at position: MessagePosition) -> MQTTStoreOutcome {
        guard freeBytes > 0 || command == .finish else { return .quotaExceeded }
        switch command {
        case .message(let key, let storedAt, let content):
            guard restoration.messages[key] == nil else { return .notFound }
            restoration.messages[key] = add(content, storedAt: storedAt, at: position).id
        case .retained(let storedAt, let content):
            guard retained[content.topic] == nil else { return .notFound }
            let message = add(content, storedAt: storedAt, at: position)
            defer { queues.messages.release(message.id) }
            guard mayRetain(message, on: content.topic) else { return .quotaExceeded }
            retained.set(message, on: content.topic, &queues.messages)
        case .session(let clientID, let user, let expiry, let subscriptions):
            guard queues.sessions.clients[clientID] == nil else { return .notFound }
            let number = queues.sessions.add(StoredSession(clientID: clientID, user: user, expiry: expiry, since: time))
            restoration.positions[.session(clientID: clientID)] = 0
            for subscription in subscriptions {
                if subscription.isShared && queues.shared[subscription.filter] == nil {
                    restoration.positions[.sharedSubscription(filter: subscription.filter)] = 0
                }
                queues.subscribe(subscription, for: number)
            }
        case .deliveries(let owner, let position, let items):
            guard restoration.positions[owner] == position else { return .notFound }
            guard items.count <= freeRows else { return .quotaExceeded }
            restoration.positions[owner] = position + items.count
            for item in items where item.state == .waiting { restore(item, for: owner) }
        case .finish:
            for id in restoration.messages.values { queues.messages.release(id) }
            restoration = RestoreProgress()
        }
        return .done
    }

    private mutating func add(_ content: MQTTMessage, storedAt: WallTime, at position: MessagePosition) -> StoredMessage
    {
        let message = queues.messages.add(content, at: position, time: min(storedAt, time))
        if let expiry = message.expiresAt { sweep.schedule(for: expiry) }
        return message
    }

    private mutating func restore(_ item: QueuedMessage, for owner: RestoreCommand.QueueOwner) {
        guard let id = restoration.messages[item.message] else { return }
        var item = item
        item.message = id
        item.isReplay = false
        switch owner {
        case .session(let clientID):
            guard let number = queues.sessions.clients[clientID] else { return }
            let length = queues.messages.addReferences(to: id)
            queues.append(item, length: length, to: number)
        case .sharedSubscription(let filter):
            guard queues.shared[filter] != nil else { return }
            let length = queues.messages.addReferences(to: id)
            queues.append(id, length: length, toShared: filter)
        }
    }
}
