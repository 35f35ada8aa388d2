import MQTT
import Primitives

/// Where the next page of an MQTT store's backup begins. The store keeps no cursor, so a backup survives a failover.
///
/// A backup has the messages that were waiting when it began, unless they were delivered before their page was read.
package struct ExportCursor: Hashable, Sendable {
    fileprivate enum Part: UInt64 {
        case start, messages, sessions, sharedSubscriptions
    }

    fileprivate var part = Part.start
    /// The newest message when the backup began.
    fileprivate var lastMessage: UInt64 = 0
    /// The last message that has been written, the current session, or the position of the current shared subscription.
    fileprivate var key: UInt64 = 0
    /// Within a queue: the last delivery number or message that has been written, and how many have been.
    fileprivate var last: UInt64 = 0
    fileprivate var writtenCount: UInt64 = 0

    /// The start of a backup.
    package init() {}

    private var fields: [UInt64] { [part.rawValue, lastMessage, key, last, writtenCount] }

    private init?(fields: [UInt64]) {
        guard fields.count == 5, let part = Part(rawValue: fields[0]), fields.allSatisfy({ $0 < 1 << 62 }) else {
            return nil
        }
        self.part = part
        lastMessage = fields[1]
        key = fields[2]
        last = fields[3]
        writtenCount = fields[4]
    }

    /// A form for URLs.
    package var token: String { fields.map { String($0) }.joined(separator: "-") }

    package init?(token: String) { self.init(fields: token.split(separator: "-").map { UInt64($0) ?? .max }) }

    func encode(into writer: inout ByteWriter) { writer.put(fields) { $0.put($1) } }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        guard let cursor = ExportCursor(fields: try reader.numbers()) else { throw .invalid("export cursor") }
        self = cursor
    }

    fileprivate mutating func move(to part: Part, key: UInt64) {
        self.part = part
        self.key = key
        last = 0
        writtenCount = 0
    }
}

extension MQTTStoreReader {
    private static let deliveriesPerRecord = 16_384

    mutating func export(from start: ExportCursor) -> MQTTStoreAnswer? {
        var cursor = start
        var page = ByteWriter()
        if cursor.part == .start {
            cursor.part = .messages
            cursor.lastMessage = machine.queues.messages.lastID
        }
        if cursor.part == .messages { exportMessages(&cursor, into: &page) }
        if cursor.part == .messages && page.isEmpty && !missing.isEmpty { return nil }
        if cursor.part == .sessions { exportSessions(&cursor, into: &page) }
        let isComplete = cursor.part == .sharedSubscriptions && exportShared(&cursor, into: &page)
        if isComplete { RestoreCommand.finish.encode(into: &page) }
        return .export(page.take(), next: isComplete ? nil : cursor)
    }

    private mutating func exportMessages(_ cursor: inout ExportCursor, into page: inout ByteWriter) {
        var size = 0
        missing = []
        for message in machine.queues.messages.messages(after: cursor.key) {
            guard size < MQTTStoreReader.pageSize else { return }
            // Include newer retained messages, which may have replaced ones that the backup has not reached yet.
            guard message.id <= cursor.lastMessage || message.retain else { continue }
            size += 16 + message.length
            guard missing.isEmpty, let content = content(message) else {
                if missing.last != message.index { missing.append(message.index) }
                continue
            }
            let isRetained = machine.retained[content.topic] == message.id
            if isRetained { RestoreCommand.retained(storedAt: message.storedAt, content).encode(into: &page) }
            if message.references > (isRetained ? 1 : 0) && message.id <= cursor.lastMessage {
                RestoreCommand.message(key: message.id, storedAt: message.storedAt, content).encode(into: &page)
            }
            cursor.key = message.id
        }
        if missing.isEmpty { cursor.move(to: .sessions, key: 0) }
    }

    private func exportSessions(_ cursor: inout ExportCursor, into page: inout ByteWriter) {
        for number in machine.queues.sessions.sortedNumbers where number >= cursor.key {
            if number > cursor.key { cursor.move(to: .sessions, key: number) }
            guard page.count < MQTTStoreReader.pageSize else { return }
            guard let session = machine.queues.sessions[number], session.expiry > 0 else { continue }
            if cursor.writtenCount == 0 {
                RestoreCommand.session(
                    clientID: session.clientID, user: session.user, expiry: session.expiry, session.sortedSubscriptions
                ).encode(into: &page)
            }
            let queue = session.queue
            let waitingMessages = (min(max(queue.first, cursor.last + 1), queue.next)..<queue.next).lazy.compactMap {
                number in
                queue[number].flatMap { $0.state == .waiting ? (number, $0) : nil }
            }
            guard write(waitingMessages, of: .session(clientID: session.clientID), &cursor, into: &page) else { return }
        }
        cursor.move(to: .sharedSubscriptions, key: 0)
    }

    private func exportShared(_ cursor: inout ExportCursor, into page: inout ByteWriter) -> Bool {
        let filters = machine.queues.shared.keys.sorted { $0.precedes($1) }
        for filter in filters.dropFirst(Int(cursor.key)) {
            guard page.count < MQTTStoreReader.pageSize else { return false }
            let last = cursor.last
            let ids = (machine.queues.shared[filter]?.queue.filter { $0 > last } ?? []).sorted()
            let waitingMessages = ids.lazy.map { ($0, QueuedMessage(message: $0, qos: .atMostOnce)) }
            guard write(waitingMessages, of: .sharedSubscription(filter: filter), &cursor, into: &page) else {
                return false
            }
            cursor.move(to: .sharedSubscriptions, key: cursor.key + 1)
        }
        return true
    }

    /// Writes one record of a queue's messages, and returns whether that was its last.
    private func write(
        _ waitingMessages: some Sequence<(UInt64, QueuedMessage)>, of owner: RestoreCommand.QueueOwner,
        _ cursor: inout ExportCursor, into page: inout ByteWriter
    ) -> Bool {
        let lastMessage = cursor.lastMessage
        let items = Array(
            waitingMessages.lazy.filter { $1.message <= lastMessage }.prefix(MQTTStoreReader.deliveriesPerRecord))
        guard let last = items.last else { return true }
        var deliveries = items.map(\.1)
        for index in deliveries.indices { deliveries[index].isReplay = false }
        RestoreCommand.deliveries(owner, position: Int(cursor.writtenCount), deliveries).encode(into: &page)
        cursor.last = last.0
        cursor.writtenCount = cursor.writtenCount + UInt64(items.count)
        return items.count < MQTTStoreReader.deliveriesPerRecord
    }
}
