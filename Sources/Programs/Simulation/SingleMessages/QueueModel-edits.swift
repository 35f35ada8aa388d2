import Primitives
import QuorumQueue

// The invariants of an operator's changes to single messages.
extension QueueModel {
    struct Reservation {
        /// The status stays the same during the reservation, even if a delay ends.
        let status: MessageStatus
        let destination: UInt64
        let until: UInt64
        let number: UInt64
    }

    func status(of message: Message) -> MessageStatus {
        if let reservation = message.reservation { return reservation.status }
        if message.hasEnded { return .parked }
        return message.isHeld ? .unacknowledged : message.due > time ? .delayed : .ready
    }

    /// Runs before the commands of an entry.
    mutating func lapseReservations() {
        for position in work.jobs.overdue { live[position]?.due = 0 }
        work.jobs.overdue = []
        for (position, message) in live where (message.reservation?.until ?? .max) <= time {
            live[position]?.reservation = nil
            work.jobs.events.append(.reached(.lapsedReservation))
        }
    }

    /// Checks an edit. `mask` (the changed messages) and `number` (of a move) come from the machine's result.
    mutating func perform(edit command: Command, mask: UInt64, number: UInt64) {
        if case .cancelJob(let key) = command {
            let job = waitingJob(key)
            return cancel(job?.message.reservation == nil ? job : nil, hasActed: mask != 0)
        }
        guard case .edit(let edit) = command else { return }
        for (bit, id) in edit.ids.enumerated() {
            let hasActed = (mask >> UInt64(bit)) & 1 != 0
            let target = live[id.rawValue].flatMap { isEligible($0, for: edit) ? $0 : nil }
            checkChoice(hasActed, on: target, "edits", "\(edit.action) of \(edit.status) \(id)")
            if hasActed, let target { applyEdit(target, at: id.rawValue, edit, moveNumber: number) }
        }
    }

    private func isEligible(_ message: Message, for edit: MessageEdit) -> Bool {
        guard !message.isHeld, status(of: message) == edit.status || edit.action == .finishMove else { return false }
        switch edit.action {
        case .delete: return message.reservation == nil
        case .makeReady: return message.reservation == nil && edit.status != .ready
        case .reserve(let destination): return mayReserve(message, for: destination)
        case .beginMove(let order): return mayReserve(message, for: order.destination)
        case .endMove(let number, _): return message.reservation?.number == number
        case .release(let destination): return message.reservation?.destination == destination
        case .finishMove: return true
        }
    }

    private func mayReserve(_ message: Message, for destination: UInt64) -> Bool {
        if let reservation = message.reservation { return reservation.destination == destination }
        return status(of: message) != .ready || message.expiry > time
    }

    private mutating func reserve(_ message: Message, at position: UInt64, for destination: UInt64, number: UInt64) {
        let name = message.stamp.message
        if message.reservation?.number ?? number != number {
            fail("moves store once", "message \(name) has two numbers")
        }
        let until = number == 0 ? time + MessageEdit.reservationTime : .max
        let reservation = Reservation(
            status: status(of: message), destination: destination, until: until, number: number)
        live[position]?.reservation = reservation
        live[position]?.isReturned = true
        work.jobs.events += [.displaced(name), .reserved(name, destination: GroupID(destination))]
    }

    private mutating func applyEdit(_ message: Message, at position: UInt64, _ edit: MessageEdit, moveNumber: UInt64) {
        let (number, time) = (message.stamp.message, time)
        switch edit.action {
        case .delete:
            end(position, as: .removed)
            work.jobs.deletedMessages.insert(number)
            work.jobs.removals.removed += 1
            work.jobs.events.append(.reached(.deletedMessage))
        case .makeReady:
            if message.hasEnded { revive(message, at: position) } else { live[position]?.due = 0 }
            work.jobs.overdue.removeAll { $0 == position }
            work.jobs.events.append(.reached(.readiedMessage))
        case .reserve(let destination): reserve(message, at: position, for: destination, number: 0)
        case .beginMove(let order): reserve(message, at: position, for: order.destination, number: moveNumber)
        case .release, .endMove(_, isStored: false):
            if message.reservation?.number != 0 { work.jobs.events.append(.returned(number)) }
            live[position]?.reservation = nil
            work.jobs.events.append(.reached(.releasedReservation))
            guard edit.status == .delayed, message.due <= time else { return }
            live[position]?.due = time + 1
            work.jobs.overdue.append(position)
            if message.isBackedOff { retries.backOffEnd = max(retries.backOffEnd, time + 1) }
        case .finishMove, .endMove(_, isStored: true):
            end(position, as: .removed)
            work.jobs.removals.moved += 1
            work.jobs.events += [.moved(number), .reached(.movedMessage)]
        }
    }

    func hasStored(_ number: UInt64) -> Bool { outcomes[number].map { $0 != .refused } ?? false }

    /// Returns whether the queue has stored or refused a moved message before. The model identifies it by its body.
    mutating func checkRepeat(
        ofMoved number: UInt64, at position: UInt64, _ options: PublishOptions, _ name: CommandID, isRefused: Bool
    ) -> Bool {
        if let id = options.publishingID, work.jobs.refusedMoves.contains(id) {
            if !isRefused { fail("moves store once", "message \(number) was accepted after its refusal") }
            _ = checkDeadLetterOrder(options, name.session, name.sequence, isRefused: isRefused)
            return true
        }
        if let id = options.publishingID, isRefused { work.jobs.refusedMoves.insert(id) }
        guard hasStored(number), options.publishingID != nil || !work.jobs.deletedMessages.contains(number) else {
            return false
        }
        if isRefused || wait(of: position) != nil {
            fail("moves store once", "the repeat of message \(number) was \(isRefused ? "refused" : "stored")")
        }
        work.jobs.events.append(.reached(.repeatedReceipt))
        return true
    }
}
