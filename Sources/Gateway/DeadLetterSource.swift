import Primitives
import QueueClient
import QuorumQueue
import Replication

/// A queue whose dead letters are published.
final class DeadLetterSource {
    /// The number of the consumer in its session.
    static let consumer: UInt32 = 1
    /// Letters under way from one queue: the fewest, as long as it is not known how large they are, and the most.
    static let prefetch: ClosedRange<UInt32> = 8...512
    /// Bytes of letters under way from one queue, unless the fewest have more. They are in memory twice, until those
    /// that they go to have them.
    private static let bytesUnderWay = 16 << 20

    let handle: QueueHandle
    let session: SessionID
    /// Letters that are not settled, by number.
    var letters: [UInt64: UnsettledLetter] = [:]
    /// Letters that found no taker and are tried again.
    private var stuck: [UInt64] = []
    /// The topology by which the first of them found none.
    private var stuckSince: UInt64 = 0
    /// Nobody could say whether some of them have a way.
    var isWayUnknown = false
    /// Letters of which it is not sure yet whether they have a way, in their order.
    var unsure: [UInt64] = []
    /// Letters that only some of their queues have taken.
    var unfinished: [UInt64] = []
    /// Traced letters that are not settled, with their numbers: of those that are tried again nothing more is said.
    private var traces: [String: UInt64] = [:]
    var lastUse: Instant
    /// Letters that the queue sends before it hears of them.
    private var prefetch = DeadLetterSource.prefetch.lowerBound
    /// Bytes of the largest so far.
    private var largest = 1

    init(handle: QueueHandle, session: SessionID, now: Instant) {
        self.handle = handle
        self.session = session
        lastUse = now
    }

    /// Whether a letter with this trace comes for the first time.
    func isNew(_ trace: String, _ number: UInt64) -> Bool { traces.updateValue(number, forKey: trace) == nil }

    /// Has the queue send as many as fit into memory.
    func adaptPrefetch(to size: Int) {
        largest = max(largest, size)
        let range = DeadLetterSource.prefetch
        let fitting = UInt32(clamping: DeadLetterSource.bytesUnderWay / largest)
        let wanted = min(max(fitting, range.lowerBound), range.upperBound)
        guard wanted != prefetch else { return }
        prefetch = wanted
        _ = handle.client.setPrefetch(session, consumer: DeadLetterSource.consumer, wanted)
        handle.markDirty()
    }

    /// A letter found no taker in this topology.
    func keep(_ number: UInt64, topology: UInt64) {
        if stuck.isEmpty { stuckSince = topology }
        stuck.append(number)
    }

    /// The letters to be tried again, in their order. Those without a taker wait for those that are being looked up,
    /// which would overtake them on a way that has just opened.
    func takeRetries() -> [UInt64] {
        var numbers = unfinished
        unfinished.removeAll()
        if unsure.isEmpty {
            numbers += stuck
            stuck.removeAll()
            isWayUnknown = false
        }
        return numbers.sorted()
    }

    /// Whether letters that wait may have a way by now: others must not overtake them.
    func mayMove(topology: UInt64) -> Bool { !stuck.isEmpty && (isWayUnknown || stuckSince != topology) }

    func settled(_ number: UInt64) {
        letters[number] = nil
        if !traces.isEmpty { traces = traces.filter { $0.value != number } }
    }
}

extension DeadLetterSource: QueueUser {
    private var publisher: DeadLetterPublisher { handle.broker.deadLetters }

    func delivered(consumer: UInt32, firstNumber: UInt64, _ history: MessageHistory, _ bodies: MessageBodies) {
        publisher.take(bodies, from: firstNumber, history, of: self)
    }

    /// A refused consumer, like one that is gone, means that another node does it.
    func outcome(_ outcome: Outcome, of sequence: UInt64) { if case .consumerRefused = outcome { publisher.end(self) } }
    func consumerGone(_ consumer: UInt32) { publisher.end(self) }
    func ended(_ end: SessionEnd) { publisher.end(self) }
}

/// A dead letter that its queue still has.
struct UnsettledLetter {
    let message: Bytes
    let history: MessageHistory
    /// Queues that have not answered; one more while it is being routed.
    var open = 1
    /// Queues that have it.
    var takers: [GroupID] = []
    /// It was counted as one that goes round in a circle.
    var hasCircled = false
    /// A queue did not take it, or it is not known where it belongs.
    var isIncomplete = false
    /// For the exchanges on its way that remember their last messages.
    var memory: LetterMemory?
}

/// What exchanges remember of a dead letter once it is settled: until then it may be published again.
struct LetterMemory {
    private let head: Bytes
    private let addressEnd: Int
    private let histories: [GroupID]

    init(_ head: borrowing EnvelopeHead, in histories: [GroupID]) {
        self.head = head.withUnsafeBytes { Bytes(copying: $0) }
        addressEnd = head.addressEnd
        self.histories = histories
    }

    /// - Parameter message: the letter as its queue had it.
    func store(_ message: Bytes, _ notices: NoticePublisher) {
        var head = EnvelopeHead()
        head.restore(self.head, addressEnd: addressEnd)
        message.withUnsafeBytes { buffer in
            guard let body = (try? Envelope(buffer))?.body else { return }
            for group in histories { notices.store(head, body, in: group) }
        }
    }
}
