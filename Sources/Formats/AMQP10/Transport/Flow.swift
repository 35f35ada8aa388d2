import Primitives

extension Performative {
    /// The flow state of a session, and possibly of one of its links. All IDs and counts wrap around.
    package struct Flow: Hashable, Sendable {
        package struct Link: Hashable, Sendable {
            package var handle: UInt32
            /// Nil if sent by a receiver that has not seen the sender's `attach` yet.
            package var deliveryCount: UInt32?
            package var credit: UInt32?
            /// The messages that the sender could send.
            package var available: UInt32?
            /// Whether the sender must use up its credit, even if it has no messages.
            package var drains = false

            package init(handle: UInt32) { self.handle = handle }
        }

        /// Nil if sent by a peer that has not seen the other's `begin` yet.
        package var nextIncomingID: UInt32?
        package var incomingWindow: UInt32
        package var nextOutgoingID: UInt32
        package var outgoingWindow: UInt32
        package var link: Link?
        /// Whether the peer must reply with its own flow state.
        package var wantsEcho = false
        package var properties: [AMQP10Value.Pair] = []

        package init(nextIncomingID: UInt32?, incomingWindow: UInt32, nextOutgoingID: UInt32, outgoingWindow: UInt32) {
            self.nextIncomingID = nextIncomingID
            self.incomingWindow = incomingWindow
            self.nextOutgoingID = nextOutgoingID
            self.outgoingWindow = outgoingWindow
        }

        init(_ fields: inout FieldReader) throws(DecodingFailure) {
            nextIncomingID = try fields.number("next-incoming-id")
            incomingWindow = try fields.required(fields.number("incoming-window"), "incoming-window")
            nextOutgoingID = try fields.required(fields.number("next-outgoing-id"), "next-outgoing-id")
            outgoingWindow = try fields.required(fields.number("outgoing-window"), "outgoing-window")
            if let handle: UInt32 = try fields.number("handle") {
                var link = Link(handle: handle)
                link.deliveryCount = try fields.number("delivery-count")
                link.credit = try fields.number("link-credit")
                link.available = try fields.number("available")
                link.drains = try fields.flag("drain") ?? false
                self.link = link
            } else {
                try fields.skip(4)
            }
            wantsEcho = try fields.flag("echo") ?? false
            properties = try fields.map("properties")
        }

        func write(to fields: inout FieldWriter) {
            fields.uint(nextIncomingID)
            fields.uint(incomingWindow)
            fields.uint(nextOutgoingID)
            fields.uint(outgoingWindow)
            fields.uint(link?.handle)
            fields.uint(link?.deliveryCount)
            fields.uint(link?.credit)
            fields.uint(link?.available)
            fields.flag(link?.drains ?? false)
            fields.flag(wantsEcho)
            fields.map(properties)
        }
    }
}

/// The credit that a sender has left: transfer frames of a session, or messages of a link.
///
/// The receiver grants an allowance relative to its own count, which lags behind the sender's. Counts wrap around, and
/// start at 0, because some clients assume so before they have received the initial count.
package struct SendAllowance: Hashable, Sendable {
    /// The number that have been sent.
    package private(set) var count: UInt32
    package private(set) var remaining: UInt32 = 0
    private let initialCount: UInt32

    package init(count: UInt32 = 0) {
        self.count = count
        initialCount = count
    }

    /// Applies a receiver's `next-incoming-id` and `incoming-window`, or its `delivery-count` and `link-credit`.
    package mutating func grant(_ allowance: UInt32, after receiverCount: UInt32?) {
        // A receiver may lower its credit below the number in flight. A count ahead of the sender's adds no credit.
        let inFlight = UInt32(max(0, Int32(bitPattern: count &- (receiverCount ?? initialCount))))
        remaining = allowance - min(allowance, inFlight)
    }

    /// Returns whether one more may be sent, and counts it if so.
    package mutating func consume() -> Bool {
        guard remaining > 0 else { return false }
        (count, remaining) = (count &+ 1, remaining - 1)
        return true
    }

    /// Counts the remaining credit as used, for a receiver that drains its link.
    package mutating func drain() { (count, remaining) = (count &+ remaining, 0) }
}
