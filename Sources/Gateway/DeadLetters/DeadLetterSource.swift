import Messages
import Primitives
import QueueClient
import QuorumQueue
import Replication
import Topology

/// A queue whose dead letters are published.
final class DeadLetterSource {
    /// The number of the consumer in its session.
    static let consumer: UInt32 = 1
    /// The fewest letters under way from one queue, which applies as long as their size is not known.
    static let leastPrefetch: UInt32 = 8
    /// The bytes of letters that one queue is to have under way.
    private static let bytesUnderWay = 16 << 20
    /// The bytes at which deliveries are paused. The leader may send as much again before it sees the pause.
    private static let pauseBytes = bytesUnderWay / 2
    /// A letter below this size is copied, because as a slice it would keep its whole log entry in memory.
    private static let copiedSize = 512 << 10

    let handle: QueueHandle
    let session: SessionID
    /// Letters that are not settled, by number.
    var letters: [UInt64: UnsettledLetter] = [:]
    /// The size of all `letters`.
    private(set) var bytes = 0
    /// Letters that are to be routed, in order.
    var unrouted = Ring<UInt64>()
    /// Letters that are to be routed by metadata that are known to be current. They go before `unrouted`.
    var sure = Ring<UInt64>()
    /// Whether the publisher has it among the sources with letters to route.
    var isListed = false
    /// Letters that found no taker and are tried again.
    private var stuck: [UInt64] = []
    /// Letters that only some of their queues have taken.
    private var unfinished: [UInt64] = []
    /// The oldest `incompleteIn` among `stuck` and `unfinished`.
    private var keptIn: UInt64 = 0
    /// Letters of which it is not sure yet whether they have a way, in their order.
    var unsure: [UInt64] = []
    /// Traced letters that are not settled, with their numbers: of those that are tried again nothing more is said.
    private var traces: [String: UInt64] = [:]
    var lastUse: Instant
    /// Letters that the queue sends before it hears of them.
    private var prefetch = DeadLetterSource.leastPrefetch
    /// Bytes of the largest so far.
    private var largest = 1
    private var isPaused = false

    init(handle: QueueHandle, session: SessionID, now: Instant) {
        self.handle = handle
        self.session = session
        lastUse = now
    }

    /// Whether a letter with this trace comes for the first time.
    func isNew(_ trace: String, _ number: UInt64) -> Bool { traces.updateValue(number, forKey: trace) == nil }

    /// Keeps a letter that the queue has delivered, and lines it up for routing.
    func add(_ message: Bytes, number: UInt64, _ history: MessageHistory) {
        let kept =
            message.count < DeadLetterSource.copiedSize ? message.withUnsafeBytes { Bytes(copying: $0) } : message
        let known = letters.updateValue(UnsettledLetter(message: kept, history: history), forKey: number)
        precondition(known == nil, "the queue client lets each delivery through once")
        bytes += message.count
        unrouted.append(number)
    }

    /// Has the queue send as many as fit into memory.
    func adaptPrefetch(to size: Int) {
        largest = max(largest, size)
        let fitting = UInt32(clamping: DeadLetterSource.bytesUnderWay / largest)
        let wanted = min(max(fitting, DeadLetterSource.leastPrefetch), handle.broker.configuration.deadLetterWindow)
        guard wanted != prefetch else { return }
        prefetch = wanted
        _ = handle.client.setPrefetch(session, consumer: DeadLetterSource.consumer, wanted)
        handle.markDirty()
    }

    /// Pauses or continues the deliveries. The prefetch alone cannot bound memory, because letters are assigned before
    /// their size is known here.
    /// - Parameter isNodeFull: all sources together hold too much. One that holds nothing still gets its next letters.
    func regulate(isNodeFull: Bool) {
        let limit = isPaused ? DeadLetterSource.pauseBytes / 2 : DeadLetterSource.pauseBytes
        let isFull = bytes >= limit || isNodeFull && bytes > 0
        guard isFull != isPaused, handle.broker.node.topology.isEnabled(.pausedDeliveries) else { return }
        isPaused = isFull
        handle.client.setPaused(session, consumer: DeadLetterSource.consumer, isFull)
        handle.markDirty()
    }

    /// Puts a letter aside that did not reach all its queues in this generation of the topology.
    func keep(_ number: UInt64, hasTakers: Bool, topology: UInt64) {
        keptIn = stuck.isEmpty && unfinished.isEmpty ? topology : min(keptIn, topology)
        if hasTakers { unfinished.append(number) } else { stuck.append(number) }
    }

    /// Lines up the letters that were put aside, ahead of newer ones, if routing them may give another result now.
    /// Those without a taker wait for those that are being looked up, which would overtake them on a new route.
    func retry(topology: UInt64) {
        guard keptIn != topology else { return }
        var numbers = unfinished
        unfinished.removeAll()
        if unsure.isEmpty && sure.isEmpty {
            numbers += stuck
            stuck.removeAll()
        }
        for number in numbers.sorted(by: >) {
            precondition(letters[number]?.open == 0, "a letter is put aside only when all its queues have answered")
            letters[number]?.open = 1
            letters[number]?.incompleteIn = nil
            unrouted.prepend(number)
        }
    }

    /// Whether letters that wait may have a way by now: others must not overtake them.
    func mayMove(topology: UInt64) -> Bool { !stuck.isEmpty && keptIn != topology }

    func settled(_ number: UInt64) {
        bytes -= letters.removeValue(forKey: number)?.message.count ?? 0
        precondition(bytes >= 0 && (bytes == 0 || !letters.isEmpty), "the bytes are those of the letters")
        if letters.isEmpty && letters.capacity > 64 { letters = [:] }
        if !traces.isEmpty { traces = traces.filter { $0.value != number } }
    }

    /// Forgets all letters. Their queue still has them.
    func removeAll() {
        (letters, bytes, stuck, unfinished) = ([:], 0, [], [])
        unrouted.removeAll()
        sure.removeAll()
    }
}

/// Names a dead letter under way. Its number alone is not enough, because each session counts from 1.
struct DeadLetterID {
    let source: DeadLetterSource
    let number: UInt64

    /// Nil when the letter is settled or its source has ended.
    var unsettled: UnsettledLetter? { source.letters[number] }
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
    /// Set when it has no route or a queue cannot take it: the generation of the topology in which that is so. The
    /// generation 0 is never current, and stands for a route that is unknown.
    var incompleteIn: UInt64?
    /// The result of its last routing.
    var routed: RoutedLetter?
}

/// A dead letter in the form in which it is published.
struct RoutedLetter {
    let head: Bytes
    let addressEnd: Int
    /// The body is the end of the message as its queue had it.
    let bodyLength: Int
    let priority: UInt8?
    /// The exchanges on its way that remember their last messages. They get it once it is settled, because until then
    /// it may be routed again.
    let histories: [GroupID]

    /// - Parameter message: the letter as its queue had it.
    func storeInHistories(_ message: Bytes, _ notices: NoticePublisher) {
        guard !histories.isEmpty else { return }
        var head = EnvelopeHead()
        head.restore(self.head, addressEnd: addressEnd)
        message.withUnsafeBytes { buffer in
            let body = UnsafeRawBufferPointer(rebasing: buffer[(buffer.count - bodyLength)...])
            for group in histories { notices.store(head, body, in: group) }
        }
    }
}
