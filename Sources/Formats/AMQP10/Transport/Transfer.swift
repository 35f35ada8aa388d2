package import Primitives

/// The head of one frame of a message. Its tag is read in place, so it must not outlive its buffer.
///
/// Only the first frame of a message must have its ID, its tag and its format.
package struct Transfer {
    package static let maximumTagSize = 32

    package var handle: UInt32
    package var deliveryID: UInt32?
    package var tag: UnsafeRawBufferPointer?
    package var messageFormat: UInt32?
    package var isSettled = false
    /// Whether further frames of the message follow.
    package var hasMore = false
    /// Nil for the mode of the link.
    package var receiverSettleMode: ReceiverSettleMode?
    package var state: DeliveryState?
    /// Whether the transfer repeats a delivery of a resumed link.
    package var isResumed = false
    /// Whether the message's earlier frames must be discarded.
    package var isAborted = false

    package init(handle: UInt32) { self.handle = handle }

    init(_ fields: inout FieldReader) throws(DecodingFailure) {
        handle = try fields.required(fields.number("handle"), "handle")
        deliveryID = try fields.number("delivery-id")
        tag = try fields.binaryInPlace("delivery-tag")
        guard tag?.count ?? 0 <= Transfer.maximumTagSize else { throw fields.invalid("delivery-tag") }
        messageFormat = try fields.number("message-format")
        isSettled = try fields.flag("settled") ?? false
        hasMore = try fields.flag("more") ?? false
        receiverSettleMode = try fields.choice("rcv-settle-mode")
        state = try fields.composite(DeliveryState.init)
        isResumed = try fields.flag("resume") ?? false
        isAborted = try fields.flag("aborted") ?? false
    }

    /// - Returns: the offset of the one byte that encodes `hasMore`.
    @discardableResult
    func write(to writer: inout ByteWriter) -> Int {
        var moreOffset = 0
        writer.writeComposite(.transfer) { fields in
            fields.uint(handle)
            fields.uint(deliveryID)
            fields.field(tag) { $0.writeAMQP10(binary: $1) }
            fields.uint(messageFormat)
            fields.flag(isSettled)
            fields.field(hasMore) {
                moreOffset = $0.count
                $0.writeAMQP10(flag: $1)
            }
            fields.value(receiverSettleMode.map { .ubyte($0.rawValue) })
            fields.state(state)
            fields.flag(isResumed)
            fields.flag(isAborted)
        }
        return moreOffset
    }
}

/// The state or outcome of a delivery (parts 3 and 4 of the specification).
package enum DeliveryState: Hashable, Sendable {
    /// Not an outcome: a part of the message has arrived.
    case received(section: UInt32, offset: UInt64)
    case accepted
    case rejected(AMQP10Error?)
    case released
    case modified(hasFailed: Bool, isUndeliverableHere: Bool, annotations: [AMQP10Value.Pair])
    case declared(transaction: Bytes)
    /// The delivery belongs to a transaction. The outcome takes effect when that is committed.
    indirect case transactional(transaction: Bytes, outcome: DeliveryState?)

    init(_ fields: inout FieldReader) throws(DecodingFailure) {
        switch fields.type {
        case .received:
            self = .received(
                section: try fields.required(fields.number("section-number"), "section-number"),
                offset: try fields.required(fields.number("section-offset"), "section-offset"))
        case .accepted: self = .accepted
        case .rejected: self = .rejected(try fields.composite(AMQP10Error.init))
        case .released: self = .released
        case .modified:
            self = .modified(
                hasFailed: try fields.flag("delivery-failed") ?? false,
                isUndeliverableHere: try fields.flag("undeliverable-here") ?? false,
                annotations: try fields.map("message-annotations"))
        case .declared: self = .declared(transaction: try fields.required(fields.binary("txn-id"), "txn-id"))
        case .transactionalState:
            let transaction = try fields.required(fields.binary("txn-id"), "txn-id")
            let outcome = try fields.composite { inner throws(DecodingFailure) in
                // This also bounds the recursion.
                guard inner.type != .transactionalState else { throw inner.unexpected(as: "an outcome") }
                return try DeliveryState(&inner)
            }
            self = .transactional(transaction: transaction, outcome: outcome)
        default: throw fields.unexpected(as: "a delivery state")
        }
    }

    fileprivate func write(to writer: inout ByteWriter) {
        switch self {
        case .received(let section, let offset):
            writer.writeComposite(.received) {
                $0.uint(section)
                $0.value(.ulong(offset))
            }
        case .accepted: writer.writeEmptyComposite(.accepted)
        case .rejected(let error): writer.writeComposite(.rejected) { $0.error(error) }
        case .released: writer.writeEmptyComposite(.released)
        case .modified(let hasFailed, let isUndeliverableHere, let annotations):
            writer.writeComposite(.modified) {
                $0.flag(hasFailed)
                $0.flag(isUndeliverableHere)
                $0.map(annotations)
            }
        case .declared(let transaction): writer.writeComposite(.declared) { $0.binary(transaction) }
        case .transactional(let transaction, let outcome):
            writer.writeComposite(.transactionalState) {
                $0.binary(transaction)
                $0.state(outcome)
            }
        }
    }
}

extension FieldWriter {
    mutating func state(_ state: DeliveryState?) { field(state) { $1.write(to: &$0) } }
}

extension Performative {
    /// The state of a range of a session's deliveries, which may belong to several links.
    package struct Disposition: Hashable, Sendable {
        /// The role of the frame's sender.
        package var role: AMQP10Role
        /// The range includes `last`, and may wrap around.
        package var first: UInt32
        package var last: UInt32
        package var isSettled: Bool
        package var state: DeliveryState?

        package init(role: AMQP10Role, first: UInt32, last: UInt32, isSettled: Bool, state: DeliveryState?) {
            self.role = role
            self.first = first
            self.last = last
            self.isSettled = isSettled
            self.state = state
        }

        init(_ fields: inout FieldReader) throws(DecodingFailure) {
            role = try AMQP10Role(&fields)
            first = try fields.required(fields.number("first"), "first")
            last = try fields.number("last") ?? first
            isSettled = try fields.flag("settled") ?? false
            state = try fields.composite(DeliveryState.init)
        }

        func write(to fields: inout FieldWriter) {
            fields.value(role.value)
            fields.uint(first)
            fields.uint(last == first ? nil : last)
            fields.flag(isSettled)
            fields.state(state)
        }
    }
}

package enum TransactionControl: Hashable, Sendable {
    /// - Parameter isGlobal: it names a distributed transaction.
    case declare(isGlobal: Bool)
    /// - Parameter hasFailed: the transaction is to be rolled back.
    case discharge(transaction: Bytes, hasFailed: Bool)

    /// Reads the body of an ``AMQP10Message``, which must be a `value` section.
    package init(_ body: AMQP10Message.Body) throws(DecodingFailure) {
        guard case .encoded(let section) = body else { throw .invalid("a transaction control is not a value") }
        var reader = ByteReader(section)
        guard try MessageSection(reading: &reader) == .value else {
            throw .invalid("a transaction control is not a value")
        }
        var fields = try FieldReader(&reader)
        switch fields.type {
        case .declare: self = .declare(isGlobal: try fields.value() != nil)
        case .discharge:
            self = .discharge(
                transaction: try fields.required(fields.binary("txn-id"), "txn-id"),
                hasFailed: try fields.flag("fail") ?? false)
        default: throw fields.unexpected(as: "a transaction control")
        }
    }
}
