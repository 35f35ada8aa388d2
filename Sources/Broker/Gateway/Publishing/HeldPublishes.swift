import Messages
import Primitives
import QueueClient
import QuorumQueue

/// Routed messages that have not been sent to their queues: those of an open transaction, or one message with many
/// target queues. Each message is stored once, however many queues it has.
struct HeldPublishes {
    struct Message {
        var state: PublishState
        let head: Bytes
        let addressEnd: Int
        let body: Bytes
        /// The number of targets. A direct reply-to requester and the topic bridge count as one each.
        let targetCount: Int
        let requester: ReplyAddress?
        let reachesBridge: Bool

        var size: Int { head.count + body.count }
    }

    struct QueuePart {
        let session: QueueSession
        /// Positions in `messages`, ascending; no range is empty.
        var runs: [Range<Int>] = []
        /// The number of commands that the transaction's acknowledgements add.
        var settlements = 0
        /// An upper bound on the size of the messages as they are stored, and of the settlements' annotations.
        var bytes = 0
        /// Whether the queue keeps the part hidden until its last batch has arrived.
        var isStaged = false
        /// Whether a `TransactionPart` command asks the queue to accept or refuse the messages as a whole.
        var isAnnounced = false

        var messageCount: Int { runs.reduce(0) { $0 + $1.count } }
    }

    /// An estimate of the bytes that a message needs besides its head and body.
    private static let messageOverhead = 256
    /// An upper bound on the bytes that the header with a `DelayedRoute` needs besides its value.
    private static let routeOverhead = 64

    private(set) var messages: [Message] = []
    /// Ordered by the first use of each queue.
    private(set) var parts: [QueuePart] = []
    private var partIndices: [ObjectIdentifier: Int] = [:]
    private(set) var byteCount = 0
    /// The bytes that are counted in `ClientMemory`.
    var countedBytes = 0
    /// The replicated queues that messages of a transaction address by name.
    var namedQueues: Set<GroupID> = []

    /// - Returns: the memory that the message takes, in bytes.
    mutating func append(
        _ state: PublishState, _ head: borrowing EnvelopeHead, _ body: UnsafeRawBufferPointer, to targets: [RouteTarget]
    ) -> Int {
        let position = messages.count
        var requester: ReplyAddress?
        var reachesBridge = false
        var newRuns = 0
        let storedSize = head.count + body.count + (state.delayedCopy.map { $0.route.count + Self.routeOverhead } ?? 0)
        for target in targets {
            switch target {
            case .requester(let address): requester = address
            case .bridge: reachesBridge = true
            case .queue(let session):
                let index = partIndex(of: session)
                parts[index].bytes += storedSize
                if let last = parts[index].runs.last, last.upperBound == position {
                    parts[index].runs[parts[index].runs.count - 1] = last.lowerBound..<position + 1
                } else {
                    parts[index].runs.append(position..<position + 1)
                    newRuns += 1
                }
            }
        }
        let message = Message(
            state: state, head: head.withUnsafeBytes { Bytes(copying: $0) }, addressEnd: head.addressEnd,
            body: Bytes(copying: body), targetCount: targets.count, requester: requester,
            reachesBridge: reachesBridge)
        messages.append(message)
        byteCount += message.size
        return message.size + HeldPublishes.messageOverhead + (state.delayedCopy?.route.count ?? 0)
            + (state.unleasedRoute?.size ?? 0) + newRuns * MemoryLayout<Range<Int>>.stride
    }

    /// Marks all messages so that their queues cannot refuse them.
    mutating func admitAll() { for position in messages.indices { messages[position].state.options.admit() } }

    /// Sets `isStaged` on each part whose commands may not fit into one batch.
    mutating func stageLargeParts(withSettlements: Bool) {
        for index in parts.indices {
            let commands = parts[index].messageCount + (withSettlements ? parts[index].settlements : 0)
            // One more command may announce the part.
            parts[index].isStaged =
                commands > 1 && !QueueClient.fitsBatch(commands: commands + 1, bytes: parts[index].bytes)
        }
    }

    /// Sets `isAnnounced` on each unstaged part that has several messages and whose queue may refuse some of them.
    mutating func announceParts(to mayRefuse: (GroupID) -> Bool) {
        for index in parts.indices where parts[index].messageCount > 1 && !parts[index].isStaged {
            parts[index].isAnnounced = mayRefuse(parts[index].session.handle.group)
        }
    }

    mutating func addSettlement(at session: QueueSession, bytes: Int) {
        let index = partIndex(of: session)
        parts[index].bytes += bytes
        parts[index].settlements += 1
    }

    private mutating func partIndex(of session: QueueSession) -> Int {
        if let existingIndex = partIndices[ObjectIdentifier(session)] { return existingIndex }
        partIndices[ObjectIdentifier(session)] = parts.count
        parts.append(QueuePart(session: session))
        return parts.count - 1
    }
}
