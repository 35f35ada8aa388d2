import Primitives

/// Announces a transaction's messages for one queue, so that the queue accepts or rejects them as a whole. They follow
/// in the same batch, marked with `PublishOptions.isInTransaction`. Requires state machine version 7.
public struct TransactionPart: Hashable, Sendable {
    /// Which batch this is. Below feature level 15, a large transaction has several; from there on, it is staged
    /// instead. The raw value is part of the log format.
    public enum Part: UInt8, Hashable, Sendable {
        case first = 0
        /// A later part, which the queue rejects if it rejected the previous one.
        case next = 1
        /// A later part whose sender has seen an earlier one rejected. The queue may have discarded that outcome.
        case refused = 2
    }

    /// The outcome if the messages fit; otherwise the outcome is `rejected`.
    static let admitted = Outcome.edited(mask: 1)

    fileprivate let part: Part
    fileprivate let laterMessages: UInt32
    fileprivate let laterBytes: UInt32
    /// The offset of the next command within the command headers.
    fileprivate var next = 0

    /// - Parameter laterMessages: for the first part, the messages of later parts that are sure to need room in the
    ///   queue: those without a delay, an ID or a key. `laterBytes` is the size of their bodies.
    public init(_ part: Part, laterMessages: UInt32 = 0, laterBytes: UInt32 = 0) {
        self.part = part
        self.laterMessages = laterMessages
        self.laterBytes = laterBytes
    }

    func encode(into writer: inout ByteWriter) {
        writer.write(part.rawValue)
        writer.writeVarint(UInt64(laterMessages))
        writer.writeVarint(UInt64(laterBytes))
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        guard let part = Part(rawValue: try reader.read()) else { throw .invalid("part of a share") }
        self.part = part
        laterMessages = try reader.readVarint32("messages")
        laterBytes = try reader.readVarint32("bytes")
        next = reader.offset
    }
}

extension Session {
    /// Whether the last transaction part was rejected. Outcomes discarded at the low-water mark predate this batch.
    fileprivate var hasRefusedTransaction: Bool {
        for recordedOutcome in outcomes.reversed() {
            if case .rejected = recordedOutcome.outcome { return true }
            if recordedOutcome.outcome == TransactionPart.admitted { return false }
        }
        return false
    }
}

extension QueueMachine {
    @inline(never)
    mutating func decideAdmission(
        _ announcedPart: TransactionPart, from session: Int, _ entry: Entry, into effects: inout [QueueEffect]
    ) -> Outcome {
        guard announcedPart.part == .first || announcedPart.part == .next && !sessions[session].hasRefusedTransaction
        else {
            return .rejected(.full)
        }
        return decideAdmission(into: &effects) { $0.demand(of: announcedPart, in: entry) }
    }

    /// - Parameter demand: is called again after the queue has made room, because deliveries free job keys.
    mutating func decideAdmission(
        into effects: inout [QueueEffect], of demand: (inout QueueMachine) -> TransactionDemand
    ) -> Outcome {
        if demand(&self).fits(in: self, delivering: 0) { return TransactionPart.admitted }
        makeRoom(into: &effects)
        return demand(&self).fits(in: self, delivering: spareCredit) ? TransactionPart.admitted : .rejected(.full)
    }

    private mutating func demand(of announcedPart: TransactionPart, in entry: Entry) -> TransactionDemand {
        var demand = TransactionDemand(
            count: Int(announcedPart.laterMessages), bytes: Int(announcedPart.laterBytes),
            countsPlainMessages: announcedPart.part == .first)
        entry.headers.withUnsafeBytes { headers in
            var reader = CommandReader(headers, from: announcedPart.next)
            while case .enqueue(let run)? = try? reader.next(), run.options.isInTransaction {
                demand.add(run, headers, &self)
            }
        }
        return demand
    }

    /// How many more messages the consumers could take now.
    private var spareCredit: Int {
        guard !backlog.ready.hasDeliverable else { return 0 }
        if rules.singleActiveConsumer {
            return min(deliveryAllowance, nextActiveSlot.map { consumers[$0].credit } ?? 0)
        }
        return min(
            deliveryAllowance,
            consumers.reduce(0) { $1.isEligible && !$1.options.takesDeadLetters ? $0 + $1.credit : $0 })
    }

    /// Stores or rejects a transaction's messages, following the decision for their `TransactionPart` or `commit`.
    @inline(never)
    mutating func enqueue(
        transactional: EnqueueRun, _ first: Position, count: Int, of entry: Entry, in context: CommandContext,
        at index: Int, into effects: inout [QueueEffect]
    ) -> Bool {
        var run = transactional
        run.options.isInTransaction = false
        guard sessions[index].hasRefusedTransaction else {
            run.options.admit()
            return enqueue(run, first, count: count, of: entry, in: context, at: index, into: &effects)
        }
        traffic.published += UInt64(count)
        var refusedRun = MessageRun(first: first, count: UInt16(count), state: initialState(of: run, in: context))
        refusedRun.state.priority = rules.rank(of: run.options.priority)
        for message in 0..<count {
            var refusedMessage = refusedRun.split(at: 1)
            refusedMessage.state.group = entry.headers.withUnsafeBytes {
                run.group(of: run.count - count + message, in: $0)
            }
            refuse(
                refusedMessage, run.options, at: index, through: context.sequence - UInt64(count - message),
                into: &effects)
        }
        return false
    }
}
