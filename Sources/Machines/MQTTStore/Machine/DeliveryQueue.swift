package import MQTT
import Primitives

package struct QueuedMessage: Hashable, Sendable {
    package enum State: UInt8, Sendable {
        case waiting
        /// The client has sent PUBREC. The message is no longer needed, but its number is until PUBCOMP.
        case released
        /// The delivery is complete. Its row remains so that later deliveries keep their numbers.
        case done
    }

    /// The value of `subscriptionID` if several of the matching subscriptions have an identifier.
    package static let severalIDs = UInt32.max

    package internal(set) var message: UInt64
    /// 0 for none.
    package internal(set) var subscriptionID: UInt32 = 0
    package internal(set) var qos: QoS
    package internal(set) var retain = false
    package internal(set) var state = State.waiting
    /// Whether it is a retained message for a new subscription, which does not count towards the limits of publishers.
    /// Only snapshots of version 2 carry this mark.
    var isReplay = false

    func encode(into writer: inout ByteWriter) {
        writer.write(qos.rawValue | (retain ? 4 : 0) | state.rawValue << 3 | (isReplay ? 32 : 0))
        guard state == .waiting else { return }
        writer.put(message)
        writer.put(subscriptionID)
    }
}

extension QueuedMessage {
    package init(_ message: StoredMessage) { self.init(message: message.id, qos: message.qos) }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let flags = try reader.read(UInt8.self)
        guard let qos = QoS(rawValue: flags & 3), let state = State(rawValue: flags >> 3 & 3), flags < 64 else {
            throw .invalid("queued message")
        }
        self.init(message: 0, qos: qos, retain: flags & 4 != 0, state: state, isReplay: flags & 32 != 0)
        guard state == .waiting else { return }
        message = try reader.number()
        subscriptionID = try reader.number()
        guard subscriptionID <= Packet.maxRemainingLength || subscriptionID == QueuedMessage.severalIDs else {
            throw .invalid("subscription identifier")
        }
    }
}

/// The messages of one session, numbered consecutively from 1. The packet identifier is derived from the number, so
/// every node uses the same identifier without storing it.
package struct DeliveryQueue: Sendable {
    /// Only this many numbers from `first` on are sent to a client, so that their packet identifiers differ.
    package static let window: UInt64 = 1_024

    private var items = QueueRows()
    /// The number of the oldest unfinished delivery, or `next` if there is none.
    package private(set) var first: UInt64 = 1
    /// An earlier connection may have sent the messages up to this number.
    package internal(set) var sentThrough: UInt64 = 0
    package private(set) var unfinished = 0
    private(set) var replayed = 0

    package static func packetID(for number: UInt64) -> UInt16 { UInt16((number &- 1) % 65_535) + 1 }

    package var next: UInt64 { first + UInt64(items.count) }
    /// The rows that the queue holds, including finished deliveries behind an unfinished one.
    var count: Int { items.count }
    /// Whether a delivery has finished before an earlier one.
    package var hasGaps: Bool { unfinished < count }
    /// The numbers that no earlier connection has sent.
    var unsent: Range<UInt64> { min(max(first, sentThrough + 1), next)..<next }

    /// Nil unless the delivery is unfinished.
    package subscript(number: UInt64) -> QueuedMessage? {
        guard number >= first, number < next else { return nil }
        let item = items[Int(number - first)]
        return item.state == .done ? nil : item
    }

    mutating func append(_ item: QueuedMessage) {
        items.append(item)
        if item.state != .done { unfinished += 1 }
        if item.isReplay { replayed += 1 }
    }

    /// Changes the state of an unfinished delivery, and returns the previous value.
    mutating func advance(_ number: UInt64, to state: QueuedMessage.State) -> QueuedMessage? {
        guard let item = self[number] else { return nil }
        items[Int(number - first)].state = state
        guard state == .done else { return item }
        unfinished -= 1
        while let oldest = items.first, oldest.state == .done {
            items.removeFirst()
            first += 1
            if oldest.isReplay { replayed -= 1 }
        }
        return item
    }

    func encode(into writer: inout ByteWriter) {
        precondition(unfinished <= count && replayed <= count, "more deliveries counted than queued")
        writer.put(first)
        writer.put(sentThrough)
        writer.put(0..<items.count) { items[$1].encode(into: &$0) }
    }
}

extension DeliveryQueue {
    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        first = try reader.number()
        sentThrough = try reader.number()
        for _ in 0..<(try reader.count()) { append(try QueuedMessage(decoding: &reader)) }
        guard first > 0, sentThrough < next, items.first?.state != .done else { throw .invalid("delivery queue") }
    }
}
