import Primitives

/// An operator's action on selected messages.
public struct MessageEdit: Hashable, Sendable {
    /// A move has three steps: `beginMove` in the source queue, a publish to the destination, and `endMove`. Entries of
    /// release 0.3.0 have `reserve` and `finishMove` instead, and `release` ends what they have left.
    public enum Action: Hashable, Sendable {
        /// Removes the messages without dead-lettering them.
        case delete
        /// Ends the messages' delay, or revives dead letters.
        case makeReady
        /// Withholds the messages from consumers and from other edits. A repeat with the same destination succeeds.
        case reserve(destination: UInt64)
        /// Returns reserved messages to the queue.
        case release(destination: UInt64)
        /// Removes messages that another queue has stored, whatever their status, unless a consumer holds them.
        case finishMove
        /// Reserves one message until `endMove`. The outcome is `moving`, even if the command is repeated with the same
        /// destination. It is `getEmpty` if the message no longer waits in the queue.
        case beginMove(MoveOrder)
        /// Ends the move with this number: removes the message if the destination stored it, or else releases it.
        case endMove(number: UInt64, isStored: Bool)
    }

    /// The maximum number of IDs in one edit, because its outcome is a mask with one bit for each.
    public static let idLimit = 64
    /// A reservation without a move number expires after this many milliseconds.
    public static let reservationTime: UInt64 = 60_000

    public let action: Action
    /// The status that the operator saw. Messages whose status has changed since are skipped.
    public let status: MessageStatus
    public let ids: [MessageID]
    /// Whether `makeReady` stops before a full queue would drop another message. Requires `fitting_insertions`.
    public let mustFit: Bool

    /// - Parameter ids: from 1 to `idLimit`, strictly ascending.
    public init(_ action: Action, in status: MessageStatus, ids: [MessageID], mustFit: Bool = false) {
        precondition((1...MessageEdit.idLimit).contains(ids.count))
        self.action = action
        self.status = status
        self.ids = ids
        self.mustFit = mustFit && action == .makeReady
    }

    /// Writes the action (u8), its argument or 0 (varint), the status and count (u8), and the IDs' distances.
    func encode(into writer: inout ByteWriter) {
        let (tag, argument): (UInt8, UInt64) =
            switch action {
            case .delete: (0, 0)
            case .makeReady: (mustFit ? 5 : 1, 0)
            case .reserve(let destination): (2, destination)
            case .release(let destination): (3, destination)
            case .finishMove: (4, 0)
            case .endMove(let number, let isStored): (isStored ? 6 : 7, number)
            case .beginMove(let order): (8 + order.flags, order.destination)
            }
        writer.write(tag)
        writer.writeVarint(argument)
        writer.write(status.rawValue)
        writer.write(UInt8(ids.count))
        var previous: UInt64 = 0
        for id in ids {
            writer.writeVarint(id.rawValue &- previous)
            previous = id.rawValue
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let tag = try reader.read(UInt8.self)
        mustFit = tag == 5
        switch (tag, try reader.readVarint()) {
        case (0, 0): action = .delete
        case (1, 0), (5, 0): action = .makeReady
        case (2, let destination): action = .reserve(destination: destination)
        case (3, let destination): action = .release(destination: destination)
        case (4, 0): action = .finishMove
        case (6...7, let number) where number != 0: action = .endMove(number: number, isStored: tag == 6)
        case (8..., let destination): action = .beginMove(try MoveOrder(destination: destination, flags: tag - 8))
        default: throw .invalid("edit")
        }
        guard let status = MessageStatus(rawValue: try reader.read()) else { throw .invalid("message's status") }
        let count = Int(try reader.read(UInt8.self))
        guard (1...MessageEdit.idLimit).contains(count) else { throw .invalid("number of messages") }
        var ids: [MessageID] = []
        for _ in 0..<count { ids.append(MessageID(rawValue: try reader.readVarint() &+ (ids.last?.rawValue ?? 0))) }
        self.status = status
        self.ids = ids
    }
}
