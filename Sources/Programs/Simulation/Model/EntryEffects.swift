import QuorumQueue

struct CommandID: Hashable {
    var session: SessionID
    var sequence: UInt64
}

struct EntryEffects {
    var gets: [CommandID: Delivery] = [:]
    var drains: [CommandID: (through: UInt64, ready: UInt64)] = [:]
    /// Changes of the single active consumer: first the former one, then the new one.
    var activity: [(id: ConsumerID, isActive: Bool)] = []
    /// The conditional deletions whose conditions hold.
    var sealed: Set<CommandID> = []
    var refused: Set<CommandID> = []
    var activeSessions: Set<SessionID> = []
    var closed: [SessionID] = []
    var reclaims: [(consumer: ConsumerID, through: UInt64)] = []
    /// The deliveries in the middle of the entry, each with the number of gets and drains before it.
    var early: [(answers: Int, delivery: Delivery)] = []
    var answersDone = 0
    /// The number of early deliveries that the model has applied, and that the queue has made by the current command.
    var earlyDone = 0
    var earlyLimit = Int.max
    /// The late copies of dead letters that the queue has refused because their forwarder was replaced.
    var superseded: Set<CommandID> = []
    /// The messages that each edit has changed, as a mask.
    var edits: [CommandID: UInt64] = [:]
    var moveNumbers: [CommandID: UInt64] = [:]
    var deliveries: [Delivery] = []

    /// - Parameter applied: the last sequence number of each session before the entry.
    init(_ effects: [QueueEffect], applied: [SessionID: UInt64]) {
        let end = effects.firstIndex { if case .applied = $0 { true } else { false } } ?? 0
        var index = 0
        while index < effects.count {
            defer { index += 1 }
            switch effects[index] {
            case .outcome(let session, let sequence, .got(let number, _)):
                if index + 1 < effects.count, case .deliver(let delivery) = effects[index + 1],
                    delivery.consumer == ConsumerID(session: session, number: 0), delivery.firstNumber == number
                {
                    gets[CommandID(session: session, sequence: sequence)] = delivery
                    index += 1
                }
            case .outcome(let session, let sequence, .rejected(.superseded)):
                superseded.insert(CommandID(session: session, sequence: sequence))
            case .outcome(let session, let sequence, .rejected), .outcome(let session, let sequence, .consumerRefused):
                refused.insert(CommandID(session: session, sequence: sequence))
            case .outcome(let session, let sequence, .edited(let mask)):
                edits[CommandID(session: session, sequence: sequence)] = mask
            case .outcome(let session, let sequence, .moving(let number)):
                edits[CommandID(session: session, sequence: sequence)] = 1
                moveNumbers[CommandID(session: session, sequence: sequence)] = number
            case .outcome(let session, let sequence, .sealed):
                sealed.insert(CommandID(session: session, sequence: sequence))
            case .outcome(let session, let sequence, .drained(let through, let ready)):
                // A repeated command gets its old answer again.
                guard sequence > applied[session] ?? 0 else { break }
                drains[CommandID(session: session, sequence: sequence)] = (through, ready)
            case .activity(let id, let isActive): activity.append((id, isActive))
            case .reclaimed(let id, let through): reclaims.append((id, through))
            case .sessionClosed(let session): closed.append(session)
            case .applied(let session, _): activeSessions.insert(session)
            case .deliver(let delivery) where delivery.consumer.number == 0 && delivery.deliveryRecord.death != nil:
                // A copy of a blocked dead letter changes nothing.
                break
            case .deliver(let delivery):
                if index < end {
                    early.append((gets.count + drains.count, delivery))
                } else {
                    deliveries.append(delivery)
                }
            default: break
            }
        }
    }

    /// Splits the early deliveries into single messages, because one effect may span several commands.
    mutating func splitEarly() {
        early = early.flatMap { answers, run in
            (0..<run.count).map { offset in
                var singleDelivery = run
                singleDelivery.firstNumber += UInt64(offset)
                singleDelivery.firstOrdinal += offset
                singleDelivery.count = 1
                return (answers: answers, delivery: singleDelivery)
            }
        }
    }
}

extension Delivery {
    var position: UInt64 { Position(index: index, ordinal: Int(firstOrdinal)).rawValue }
}

extension Command {
    /// Whether the earlier messages of the entry are delivered before this command runs.
    var isOrdered: Bool {
        switch self {
        case .get, .take, .takeMore, .peek, .purge, .seal, .serve: true
        default: false
        }
    }
}
