package import MQTT
package import Primitives

/// A read of the store, which adds nothing to its log.
package enum MQTTStoreQuery: Hashable, Sendable {
    /// Whether the client has a session, or has left a will that has not been forwarded.
    case hasSession(clientID: Bytes)
    /// Whether a will of the client has been published and not yet forwarded.
    case hasPendingWill(clientID: Bytes)
    /// The retained messages that match each of the filters. Without filters, all of them.
    case retained([Bytes])
    /// The messages with these IDs, as far as they fit into one answer.
    case messages([UInt64])
    case summary
    case sessions(SessionSelection)
    /// The next page of a backup.
    case export(ExportCursor)

    /// The size of the query's variable part, in bytes.
    package var size: Int {
        switch self {
        case .hasSession(let clientID), .hasPendingWill(let clientID): clientID.count
        case .retained(let filters): filters.reduce(0) { $0 + 32 + $1.count }
        case .messages(let ids): 8 * ids.count
        case .summary, .sessions, .export: 0
        }
    }

    func encode(into writer: inout ByteWriter) {
        switch self {
        case .hasSession(let clientID):
            writer.write(UInt8(1))
            writer.put(clientID)
        case .hasPendingWill(let clientID):
            writer.write(UInt8(16))
            writer.put(clientID)
        case .retained(let filters):
            writer.write(UInt8(2))
            writer.put(filters) { $0.put($1) }
        case .messages(let ids):
            writer.write(UInt8(3))
            writer.put(ids) { $0.put($1) }
        case .summary: writer.write(UInt8(4))
        case .sessions(let selection):
            writer.write(UInt8(5))
            selection.encode(into: &writer)
        case .export(let cursor):
            writer.write(UInt8(6))
            cursor.encode(into: &writer)
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        switch try reader.read(UInt8.self) {
        case 1: self = .hasSession(clientID: try reader.name())
        case 2: self = .retained(try reader.list { reader throws(DecodingFailure) in try reader.filter() })
        case 3: self = .messages(try reader.numbers())
        case 4: self = .summary
        case 5: self = .sessions(try SessionSelection(decoding: &reader))
        case 6: self = .export(try ExportCursor(decoding: &reader))
        case 16: self = .hasPendingWill(clientID: try reader.name())
        default: throw .invalid("MQTT store query")
        }
    }
}

/// A retained message that matches a filter of a query.
package struct RetainedMatch: Hashable, Sendable {
    package let message: UInt64
    /// The position of the filter in the query.
    package let filter: Int
}

/// The first part of a list of messages.
package struct MessagePage: Hashable, Sendable {
    package struct Message: Hashable, Sendable {
        package let content: MQTTMessage
        /// How long it has been stored, in milliseconds.
        package let age: UInt64
    }

    /// A message that the gateway keeps (see `MQTTStoreEvent.keep`).
    struct Reference: Hashable, Sendable {
        let id: UInt64
        let age: UInt64
    }

    /// One element for each of the first IDs of the list. It is nil if the message is gone or has expired.
    package var messages: [Message?] = []
    /// The elements that are nil only until `resolve` is called, by position.
    var references: [Int: Reference] = [:]

    /// Fills in the messages that the gateway keeps, and returns false if one is missing.
    package mutating func resolve(with cachedMessages: [UInt64: MQTTMessage]) -> Bool {
        for (position, reference) in references {
            guard let content = cachedMessages[reference.id] else { return false }
            messages[position] = Message(content: content, age: reference.age)
        }
        references = [:]
        return true
    }

    fileprivate func encode(into writer: inout ByteWriter) {
        writer.put(messages.indices) { writer, position in
            if let message = messages[position] {
                writer.write(UInt8(1))
                writer.put(message.content.bytes)
                writer.put(message.age)
            } else if let reference = references[position] {
                writer.write(UInt8(2))
                writer.put(reference.id)
                writer.put(reference.age)
            } else {
                writer.write(UInt8(0))
            }
        }
    }
}

extension MessagePage {
    fileprivate init(decoding reader: inout ByteReader, in source: Bytes) throws(DecodingFailure) {
        for position in 0..<(try reader.count()) {
            messages.append(nil)
            switch try reader.read(UInt8.self) {
            case 0: break
            case 1: messages[position] = Message(content: try reader.message(in: source), age: try reader.number())
            case 2: references[position] = Reference(id: try reader.number(), age: try reader.number())
            default: throw .invalid("page of messages")
            }
        }
    }
}

package enum MQTTStoreAnswer: Hashable, Sendable {
    /// The virtual host has no store, or it has been deleted.
    case noStore
    case hasSession(Bool)
    case hasPendingWill(Bool)
    /// The matches are ordered by message, oldest first. The page has those of their messages that were in memory.
    case retained([RetainedMatch], MessagePage)
    /// The filters match more retained messages than a subscriber may receive at once, or take too long to search.
    case tooManyRetained
    case messages(MessagePage)
    case summary(MQTTStoreSummary)
    /// - Parameter matching: the number of sessions that the selection matches, on this page or another.
    case sessions([SessionSummary], matching: Int)
    /// Encoded ``RestoreCommand``s, and where the next page begins; nil after the last page.
    case export(Bytes, next: ExportCursor?)

    func encode(into writer: inout ByteWriter) {
        switch self {
        case .noStore: writer.write(UInt8(0))
        case .hasSession(let exists): writer.write([1, exists ? 1 : 0])
        case .hasPendingWill(let exists): writer.write([16, exists ? 1 : 0])
        case .retained(let matches, let page):
            writer.write(UInt8(2))
            writer.put(matches) {
                $0.put($1.message)
                $0.put($1.filter)
            }
            page.encode(into: &writer)
        case .tooManyRetained: writer.write(UInt8(3))
        case .messages(let page):
            writer.write(UInt8(4))
            page.encode(into: &writer)
        case .summary(let summary):
            writer.write(UInt8(summary.freeBytes == nil ? 5 : 8))
            summary.encode(into: &writer)
        case .sessions(let sessions, let matching):
            writer.write(UInt8(sessions.first?.queuedBytes == nil ? 6 : 9))
            writer.put(sessions) { $1.encode(into: &$0) }
            writer.put(matching)
        case .export(let page, let next):
            writer.write(UInt8(7))
            writer.put(page)
            writer.put(next != nil)
            next?.encode(into: &writer)
        }
    }

    init(decoding reader: inout ByteReader, in source: Bytes) throws(DecodingFailure) {
        switch try reader.read(UInt8.self) {
        case 0: self = .noStore
        case 1: self = .hasSession(try reader.flag())
        case 2:
            let matches = try reader.list { reader throws(DecodingFailure) in
                RetainedMatch(message: try reader.number(), filter: try reader.number())
            }
            self = .retained(matches, try MessagePage(decoding: &reader, in: source))
        case 3: self = .tooManyRetained
        case 4: self = .messages(try MessagePage(decoding: &reader, in: source))
        case let tag where tag == 5 || tag == 8:
            self = .summary(try MQTTStoreSummary(decoding: &reader, hasSizes: tag == 8))
        case let tag where tag == 6 || tag == 9:
            let sessions = try reader.list { reader throws(DecodingFailure) in
                try SessionSummary(decoding: &reader, hasSize: tag == 9)
            }
            self = .sessions(sessions, matching: try reader.number())
        case 7:
            self = .export(
                try reader.readSlice(of: source), next: try reader.flag() ? ExportCursor(decoding: &reader) : nil)
        case 16: self = .hasPendingWill(try reader.flag())
        default: throw .invalid("MQTT store answer")
        }
    }
}
