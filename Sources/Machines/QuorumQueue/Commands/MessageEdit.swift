import Primitives

/// An operator's change to chosen messages. Requires the feature `single_messages`.
public struct MessageEdit: Hashable, Sendable {
    /// A move reserves messages, stores them in the destination, and then finishes or releases each.
    public enum Action: Hashable, Sendable {
        /// Removes the messages without dead-lettering them.
        case delete
        /// Ends the messages' delay, or revives dead letters.
        case makeReady
        /// Withholds the messages from consumers and from other edits. A repeat with the same destination succeeds.
        case reserve(destination: UInt64)
        /// Puts reserved messages back.
        case release(destination: UInt64)
        /// Removes messages that another queue has stored, whatever their status, unless a consumer holds them.
        case finishMove
    }

    /// The outcome has one bit for each ID.
    public static let idLimit = 64
    /// A reserved message returns after this many milliseconds.
    public static let reservationTime: UInt64 = 60_000

    public let action: Action
    /// Messages with another status are skipped, because they are no longer what the operator chose.
    public let status: MessageStatus
    public let ids: [MessageID]
    /// Whether `makeReady` stops at the first message for which the queue would drop another. Requires the feature
    /// `fitting_insertions`.
    public let mustFit: Bool

    /// - Parameter ids: from 1 to `idLimit`, strictly ascending.
    public init(_ action: Action, in status: MessageStatus, ids: [MessageID], mustFit: Bool = false) {
        precondition((1...MessageEdit.idLimit).contains(ids.count))
        self.action = action
        self.status = status
        self.ids = ids
        self.mustFit = mustFit && action == .makeReady
    }

    /// Writes the action (u8), the destination or 0 (varint), the status and count (u8), and the IDs' distances.
    func encode(into writer: inout ByteWriter) {
        let (tag, destination): (UInt8, UInt64) =
            switch action {
            case .delete: (0, 0)
            case .makeReady: (mustFit ? 5 : 1, 0)
            case .reserve(let destination): (2, destination)
            case .release(let destination): (3, destination)
            case .finishMove: (4, 0)
            }
        writer.write(tag)
        writer.writeVarint(destination)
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

extension MessageEdit {
    @inline(never)
    func apply(to machine: inout QueueMachine, into effects: inout [QueueEffect]) -> Outcome {
        var mask: UInt64 = 0
        for (bit, id) in ids.enumerated() {
            let position = Position(id)
            if status == .parked, machine.backlog.reserved[position] == nil,
                machine.backlog.deadLetters.runs.message(at: position) == nil
            {
                machine.recallBlockedLetters(into: &effects)
            }
            if mustFit, let message = machine.backlog.find(position), message.status == status,
                !Insertion(count: 1, length: Int(message.run.state.length)).fits(in: &machine, into: &effects)
            {
                break
            }
            if change(position, in: &machine) { mask |= 1 << bit }
        }
        return .edited(mask: mask)
    }

    private func change(_ position: Position, in machine: inout QueueMachine) -> Bool {
        let reservation = machine.backlog.reserved[position]
        guard let message = reservation?.message ?? machine.backlog.find(position),
            message.status == status || action == .finishMove
        else { return false }
        switch action {
        case .delete:
            guard reservation == nil else { return false }
            machine.backlog.delete(message)
            machine.publishers.receipts.forget(at: position)
            machine.traffic.recordEnd { $0.removed += 1 }
        case .makeReady:
            guard reservation == nil, status != .ready else { return false }
            machine.backlog.makeReady(message, version: machine.version)
        case .reserve(let destination):
            guard reservation?.destination ?? destination == destination else { return false }
            // An expired message stays until it reaches the head, and a move would start its TTL again.
            let isExpired = status == .ready && message.run.state.expiry <= machine.time.milliseconds
            guard reservation != nil || !isExpired else { return false }
            let until = machine.time.milliseconds + MessageEdit.reservationTime
            return machine.backlog.reserve(message, for: destination, until: until)
        case .release(let destination):
            guard let reservation, reservation.destination == destination else { return false }
            machine.backlog.release(reservation)
        case .finishMove:
            machine.backlog.delete(message)
            machine.traffic.recordEnd { $0.moved += 1 }
        }
        return true
    }
}
