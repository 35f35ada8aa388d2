import Primitives

/// A message that no consumer holds, with the state needed to return it to the queue after a failed move.
struct WaitingMessage: Sendable {
    var run: MessageRun
    var status: MessageStatus
    var isBackOff = false
    /// When a delayed message becomes ready, in milliseconds.
    var due: UInt64 = 0
}

/// The messages that an operator is moving to another queue. They belong to no session, so that any node can continue
/// an interrupted move at once.
struct Reservations: Sendable {
    struct Reservation: Sendable {
        var message: WaitingMessage
        var order: MoveOrder
        /// The move's number, from `DeadLetterNumbers`. It is 0 in entries of release 0.3.0, which had receipts.
        var number: UInt64 = 0
        /// The deadline in milliseconds. After it, the leader finishes a numbered move; other messages are released.
        var until: UInt64

        var position: Position { message.run.first }
    }

    static let limit = 16_384
    private static let marker: UInt8 = 0x52

    /// The reservations, ordered by log position.
    private(set) var all = SortedChunks<Reservation>()
    private(set) var deadlines = Deadlines()

    var count: Int { all.count }

    subscript(position: Position) -> Reservation? {
        all[all.search { $0.position >= position }].flatMap { $0.position == position ? $0 : nil }
    }

    mutating func insert(_ new: Reservation) {
        invariant(new.message.run.count == 1, "each reservation is for a single message")
        all.insert(new, at: all.search { $0.position >= new.position })
        if new.number == 0 { deadlines.insert(new.position, at: new.until) }
    }

    mutating func remove(_ old: Reservation) {
        all.remove(at: all.search { $0.position >= old.position })
        if old.number == 0 { deadlines.remove(old.position, at: old.until) }
    }

    func forEach(_ visit: (MessageRun) -> Void) { all.forEach { visit($0.message.run) } }

    func encodeSection(into writer: inout ByteWriter) {
        guard count > 0 else { return }
        writer.write(Reservations.marker)
        writer.writeVarint(UInt64(count))
        var index: UInt64 = 0
        all.forEach { reservation in
            let message = reservation.message
            message.run.encode(after: &index, into: &writer)
            let isNumbered = reservation.number != 0
            writer.write(message.status.rawValue << 1 | (message.isBackOff ? 1 : 0) | (isNumbered ? 128 : 0))
            for value in [message.due, reservation.order.destination, reservation.until] { writer.writeVarint(value) }
            guard isNumbered else { return }
            writer.write(reservation.order.flags)
            writer.writeVarint(reservation.number)
        }
    }

    mutating func restoreSection(_ reader: inout ByteReader, _ decoder: RunDecoder) throws(DecodingFailure) {
        guard reader.skipMarker(Reservations.marker) else { return }
        var index: UInt64 = 0
        for _ in 0..<(try reader.readCount(ofSize: RunDecoder.runSize + 4)) {
            let run = try decoder.run(after: &index, &reader)
            let flags = try reader.read(UInt8.self)
            guard let status = MessageStatus(rawValue: (flags & 127) >> 1), status != .unacknowledged, run.count == 1,
                (run.state.death != nil) == (status == .parked), all.last.map({ $0.position < run.first }) ?? true
            else { throw .invalid("reservation") }
            let due = try reader.readVarint()
            let message = WaitingMessage(run: run, status: status, isBackOff: flags & 1 != 0, due: due)
            let (destination, until) = (try reader.readVarint(), try reader.readVarint())
            var reservation = Reservation(message: message, order: MoveOrder(destination: destination), until: until)
            if flags & 128 != 0 {
                reservation.order = try MoveOrder(destination: destination, flags: try reader.read())
                reservation.number = try reader.readVarint()
                guard reservation.number != 0 else { throw .invalid("move's number") }
            }
            insert(reservation)
        }
        guard count > 0 else { throw .invalid("number of reservations") }
    }
}
