/// The answer of `/api/warren/streams/VHOST/NAME/messages`. Its messages are ``StreamMessageView``s, or their JSON.
package struct StreamPage<Message: Codable & Sendable>: Codable, Sendable {
    package var messages: [Message]
    package var next_offset: UInt64
    /// The offset after the stream's last message.
    package var end_offset: UInt64

    package init(_ messages: [Message], next: UInt64, end: UInt64) {
        (self.messages, next_offset, end_offset) = (messages, next, end)
    }
}

package struct StreamMessageView: Codable, Sendable {
    package var offset: UInt64
    package var timestamp: UInt64?
    /// Why the message cannot be shown. If it is set, the fields below are omitted.
    package var unreadable: String?
    package var exchange, routing_key: String?
    package var properties: JSON?
    package var payload, payload_encoding: String?
    package var payload_bytes: Int?

    package init(offset: UInt64, timestamp: UInt64) { (self.offset, self.timestamp) = (offset, timestamp) }
}

/// The answer of `/api/warren/streams/VHOST/NAME/offsets`.
package struct StreamOffsets: Codable, Sendable {
    package struct Position: Codable, Sendable {
        package var name: String
        /// A client can store a number above `Int64.max`, which is not parsed as an integer.
        package var offset: JSON
        /// The messages after that offset that the stream still has.
        package var offset_lag: UInt64?

        package init(name: String, offset: UInt64, lag: UInt64) {
            (self.name, self.offset, offset_lag) = (name, .unsigned(offset), lag)
        }
    }

    package var first_offset, next_offset: UInt64
    package var offsets: [Position]
    /// The connected consumers, which only the command line adds.
    package var consumers: [Position]?

    package init(first: UInt64, next: UInt64, stored: [Position]) {
        (first_offset, next_offset, offsets) = (first, next, stored)
    }
}

/// The answer of `/api/warren/streams/VHOST/NAME/truncate`.
package struct StreamTruncation: Codable, Sendable {
    package var removed, first_offset, next_offset: UInt64

    package init(removed: UInt64, first: UInt64, next: UInt64) {
        (self.removed, first_offset, next_offset) = (removed, first, next)
    }
}
