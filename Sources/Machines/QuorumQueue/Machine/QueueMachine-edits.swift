import Primitives

// An operator's edits of single messages. A *parked* message is a dead letter that is still in the queue.
extension QueueMachine {
    @inline(never)
    mutating func apply(_ edit: MessageEdit, into effects: inout [QueueEffect]) -> Outcome {
        var mask: UInt64 = 0
        var isInTransit = false
        for (bit, id) in edit.ids.enumerated() {
            let position = Position(id)
            if edit.status == .parked, backlog.reserved[position] == nil,
                !recallDeadLetter(at: position, into: &effects)
            {
                isInTransit = true
                continue
            }
            if edit.mustFit, let message = backlog.find(position), message.status == edit.status,
                !makeRoom(for: Insertion(count: 1, length: Int(message.run.state.length)), into: &effects)
            {
                break
            }
            if applyToMessage(position, by: edit) { mask |= 1 << bit }
        }
        guard case .beginMove = edit.action else { return .edited(mask: mask) }
        guard let reservation = backlog.reserved[Position(edit.ids[0])] else {
            // A message reserved for speculative delivery is not in the backlog, but may return to it.
            let isWaiting =
                isInTransit || backlog.find(Position(edit.ids[0])) != nil
                || messagesReservedAhead > 0 && !messages(.ready, among: [edit.ids[0]]).isEmpty
            return isWaiting ? .edited(mask: 0) : .getEmpty
        }
        return mask & 1 == 0 ? .edited(mask: 0) : .moving(number: reservation.number)
    }

    private mutating func reserve(
        _ message: WaitingMessage, _ order: MoveOrder, wantsNumber: Bool, by edit: MessageEdit
    ) -> Bool {
        let now = time.milliseconds
        if let existingReservation = backlog.reserved[message.run.first] {
            guard existingReservation.order.destination == order.destination else { return false }
            guard existingReservation.number == 0 else { return wantsNumber }
        } else if edit.status == .ready && message.run.state.expiry <= now {
            // Do not move a message that has expired but not yet reached the head: a move would restart its TTL.
            return false
        } else if wantsNumber, let number = deadLetterNumbers.take() {
            return backlog.reserve(
                .init(message: message, order: order, number: number, until: now + OverdueMove.timeout))
        }
        return backlog.reserve(.init(message: message, order: order, until: now + MessageEdit.reservationTime))
    }

    private mutating func applyToMessage(_ position: Position, by edit: MessageEdit) -> Bool {
        let reservation = backlog.reserved[position]
        guard let message = reservation?.message ?? backlog.find(position),
            message.status == edit.status || edit.action == .finishMove
        else { return false }
        switch edit.action {
        case .delete:
            guard reservation == nil else { return false }
            backlog.delete(message)
            publishers.receipts.forget(at: position)
            traffic.recordRemoval { $0.removed += 1 }
        case .makeReady:
            guard reservation == nil, edit.status != .ready else { return false }
            backlog.makeReady(message, version: version)
        case .reserve(let destination):
            return reserve(message, MoveOrder(destination: destination), wantsNumber: false, by: edit)
        case .beginMove(let order):
            guard reserve(message, order, wantsNumber: true, by: edit) else { return false }
            if reservation == nil { deadLetterNumbers.countPossibleDuplicates(message.run, in: &traffic) }
        case .release(let destination):
            guard let reservation, reservation.number == 0, reservation.order.destination == destination else {
                return false
            }
            backlog.release(reservation)
        case .endMove(let number, let isStored):
            guard let reservation, reservation.number == number else { return false }
            if isStored { fallthrough }
            backlog.release(reservation)
        case .finishMove:
            backlog.delete(message)
            traffic.recordRemoval { $0.moved += 1 }
        }
        return true
    }
}
