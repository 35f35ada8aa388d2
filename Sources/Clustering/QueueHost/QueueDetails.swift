package import Primitives
package import QuorumQueue
import Replication

/// Monitoring details about a queue, in addition to its `GroupStatus`.
package struct QueueDetails: Sendable {
    package var contents: QueueContents
    /// Bytes of the bodies of ready and unacknowledged messages.
    package var messageBytes: Int
    /// The recent fraction of time in which consumers could take a new message at once; 0 without consumers.
    package var consumerCapacity: Double
    /// When the queue was last used, if that was some seconds ago; zero if it was before this node started.
    package var idleSince: Instant?
    /// The oldest message without its body. The previous value stays while the new one is read from disk.
    package var head: Bytes?
    /// Whether a disk read for `head` is pending. It begins with the next flush.
    package var isReading: Bool
    /// The summary of the stream or of the queue's archive; nil for a queue without an archive.
    package var stream: StreamSummary?
}

/// The routing data and properties of a queue's oldest message. They are read only when the management API asks.
struct QueueHead {
    private(set) var bytes: Bytes?
    fileprivate var message: MessageID?
    fileprivate var awaited: MessageID?

    fileprivate mutating func load(_ id: MessageID, from entry: Entry) {
        message = id
        bytes = MessageTable(entry)[Int(id.ordinal)].map { location in
            let end = location.offset + min(location.length, Int(location.options.headLength))
            return entry.bodies[location.offset..<end].withUnsafeBytes { Bytes(copying: $0) }
        }
    }

    mutating func finishReading(_ entry: Entry?) {
        if let awaited, let entry, entry.index == awaited.index { load(awaited, from: entry) }
        awaited = nil
    }
}

extension QueueMonitor {
    /// Returns a queue's monitoring details; nil if this node has no replica.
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
            idleSince: queue.samples.isIdle(at: now) ? queue.samples.lastActivity : nil, head: queue.head.bytes,
            isReading: queue.head.awaited != nil, stream: queue.stream?.summary)
    }

    /// Returns only `QueueDetails.stream`. This is cheaper than `details`, because it visits no consumers.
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
