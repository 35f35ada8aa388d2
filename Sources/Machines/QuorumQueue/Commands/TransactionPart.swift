import Primitives

/// Announces the messages of a transaction that follow in the same batch with `PublishOptions.isInTransaction`, so that
/// the queue admits or refuses them as a whole. Requires state machine version 7.
public struct TransactionPart: Hashable, Sendable {
    /// A large transaction has several batches. The raw value is part of the log format.
    public enum Part: UInt8, Hashable, Sendable {
        case first = 0
        /// It is refused if the previous part was.
        case next = 1
        /// The sender knows that an earlier part was refused, which the queue may have forgotten.
        case refused = 2
    }

    /// The result if the messages fit; otherwise it is `rejected`.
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
    /// Whether the last share was refused. A result that the client has received is older than the current batch.
    fileprivate var hasRefusedTransaction: Bool {
        for recorded in outcomes.reversed() {
            if case .rejected = recorded.outcome { return true }
            if recorded.outcome == TransactionPart.admitted { return false }
        }
        return false
    }
}

extension QueueMachine {
    @inline(never)
    mutating func judge(
        _ share: TransactionPart, from session: Int, _ entry: Entry, into effects: inout [QueueEffect]
    ) -> Outcome {
        guard share.part == .first || share.part == .next && !sessions[session].hasRefusedTransaction else {
            return .rejected(.full)
        }
        if demand(of: share, in: entry).fits(in: self, delivering: 0) { return TransactionPart.admitted }
        makeRoom(into: &effects)
        let fits = demand(of: share, in: entry).fits(in: self, delivering: spareCredit)
        return fits ? TransactionPart.admitted : .rejected(.full)
    }

    private mutating func demand(of share: TransactionPart, in entry: Entry) -> TransactionDemand {
        var demand = TransactionDemand(
            count: Int(share.laterMessages), bytes: Int(share.laterBytes), countsPlain: share.part == .first)
        entry.headers.withUnsafeBytes { headers in
            var reader = CommandReader(headers, from: share.next)
            while case .enqueue(let run)? = try? reader.next(), run.options.isInTransaction {
                demand.add(run, headers, &self)
            }
        }
        return demand
    }

    /// How many more messages the consumers could take now.
    private var spareCredit: Int {
        guard !backlog.ready.hasDeliverable else { return 0 }
        if rules.singleActiveConsumer { return min(allowance, nextActiveSlot.map { consumers[$0].credit } ?? 0) }
        return min(
            allowance, consumers.reduce(0) { $1.isEligible && !$1.options.takesDeadLetters ? $0 + $1.credit : $0 })
    }

    /// Stores or refuses messages of a share, as was decided for all of it.
    @inline(never)
    mutating func enqueue(
        shared: EnqueueRun, _ first: Position, count: Int, of entry: Entry, in context: CommandContext, at index: Int,
        into effects: inout [QueueEffect]
    ) -> Bool {
        var run = shared
        run.options.isInTransaction = false
        guard sessions[index].hasRefusedTransaction else {
            run.options.admit()
            return enqueue(run, first, count: count, of: entry, in: context, at: index, into: &effects)
        }
        traffic.published += UInt64(count)
        var refused = MessageRun(first: first, count: UInt16(count), state: initialState(of: run, in: context))
        refused.state.priority = rules.rank(of: run.options.priority)
        for message in 0..<count {
            var one = refused.split(at: 1)
            one.state.group = entry.headers.withUnsafeBytes { run.group(of: run.count - count + message, in: $0) }
            refuse(one, run.options, at: index, through: context.sequence - UInt64(count - message), into: &effects)
        }
        return false
    }
}
