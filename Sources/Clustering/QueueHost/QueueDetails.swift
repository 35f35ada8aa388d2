package import Primitives
package import QuorumQueue
import Replication

/// What monitors are told about a queue besides its `GroupStatus`.
package struct QueueDetails: Sendable {
    package var contents: QueueContents
    /// Bytes of the bodies of ready and unacknowledged messages.
    package var messageBytes: Int
    /// The recent share of time in which consumers could take a new message at once; 0 without consumers.
    package var consumerCapacity: Double
    /// When the queue was last used, if that was some seconds ago; zero if it was before this node started.
    package var idleSince: Instant?
    /// The oldest message without its body. The previous value stays while the new one is read from disk.
    package var head: Bytes?
    /// The head has to be read, which begins with the next flush.
    package var isReading: Bool
    /// The stream, or the queue's history; nil for a queue that keeps none.
    package var stream: StreamSummary?
}

/// The part before the body of a queue's oldest message. It is read only when a monitor asks for it.
struct QueueHead {
    private(set) var bytes: Bytes?
    fileprivate var message: MessageID?
    /// The message that is being read from the disk.
    fileprivate var awaited: MessageID?

    fileprivate mutating func load(_ id: MessageID, from entry: Entry) {
        message = id
        bytes = MessageTable(entry)[Int(id.ordinal)].map { location in
            let end = location.offset + min(location.length, Int(location.options.headLength))
            return entry.bodies[location.offset..<end].withUnsafeBytes { Bytes(copying: $0) }
        }
    }

    /// - Parameter entry: nil if the read failed.
    mutating func finishReading(_ entry: Entry?) {
        if let awaited, let entry, entry.index == awaited.index { load(awaited, from: entry) }
        awaited = nil
    }
}

extension QueueService {
    /// Nil without a replica of that queue.
    package func details(of group: GroupID, readsHead: Bool = true) -> QueueDetails? {
        guard let queue = queues[group] else { return nil }
        let now = host.now
        let (contents, behaviour, consumers) = queue.readMachine { ($0.contents, $0.behaviour, $0.consumerCount) }
        if readsHead { updateHead(of: queue, to: contents.head) }
        let bytes =
            behaviour.recordsLengths
            ? contents.readyBytes + contents.unacknowledgedBytes
            : queue.replica.byteCount(in: queue.machine.liveIndices)
        return QueueDetails(
            contents: contents, messageBytes: bytes,
            consumerCapacity: consumers == 0 ? 0 : queue.samples.capacity(at: now, isBacklogged: queue.isBacklogged),
            idleSince: queue.samples.isAtRest(at: now) ? queue.samples.lastActivity : nil, head: queue.head.bytes,
            isReading: queue.head.awaited != nil, stream: queue.stream?.summary)
    }

    /// The part of `details` that concerns a stream or history. It is cheaper, because it does not look at consumers.
    package func streamSummary(of group: GroupID) -> StreamSummary? { queues[group]?.stream?.summary }

    package func streamHoldings(of group: GroupID) -> StreamHoldings? { queues[group]?.stream?.holdings }

    private func updateHead(of queue: HostedQueue, to id: MessageID?) {
        guard let id else {
            queue.head = QueueHead()
            return
        }
        guard id != queue.head.message, queue.head.awaited == nil else { return }
        if let entry = queue.replica.entry(at: id.index) {
            queue.head.load(id, from: entry)
        } else if let location = queue.replica.location(of: id.index) {
            queue.head.awaited = id
            queue.headReads.insert(queue.replica.read([location]))
        }
    }
}
