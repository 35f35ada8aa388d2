import Messages
import Primitives
import QuorumQueue

struct UnsettledLetter {
    /// A letter below this size is copied, because as a slice it would keep its whole log entry in memory.
    private static let copiedSize = 512 << 10

    let message: Bytes
    let history: MessageHistory
    /// The number that its queue gave it, which is the same for every forwarder; nil in older queues.
    let identity: UInt64?
    /// The number of outstanding answers from target queues, plus one while the letter is being routed.
    var open = 1
    var storedIn: [GroupID] = []
    /// A queue was left out of its route because of a cycle.
    var hasCycle = false
    /// Queues that it is being sent to.
    var pending: [GroupID] = []
    /// It has no route, or one of its queues cannot take it unless the topology changes.
    var isIncomplete = false
    /// Whether it counts against the byte limits of its source and of the node.
    var usesWindow = true
    /// The result of its last routing, and the generation of the topology at that time.
    var routed: RoutedLetter?
    var routedIn: UInt64 = 0

    init(_ message: Bytes, _ history: MessageHistory, identity: UInt64?) {
        self.message =
            message.count < UnsettledLetter.copiedSize ? message.withUnsafeBytes { Bytes(copying: $0) } : message
        self.history = history
        self.identity = identity
    }

    mutating func expectAnswer(of queue: GroupID) {
        open += 1
        pending.append(queue)
    }

    var bodyLength: Int { message.withUnsafeBytes { (try? MessageView($0))?.body.count ?? $0.count } }
}

/// Where the topology sends a dead letter.
struct LetterRoute {
    /// The last is `DeadLetterPublisher.bridge` if it may have subscribers.
    var queues: [GroupID] = []
    /// Whether there is a queue, or a subscriber that is known to match.
    var hasKnownTarget = false
    var histories: [GroupID] = []
    /// A queue that is left out, because the letter would return to it in an endless cycle.
    var cycleQueue: String?
}

/// A dead letter in the form in which it is published.
struct RoutedLetter {
    let head: Bytes
    let addressEnd: Int
    /// The length of the body, which is a suffix of the original stored message.
    let bodyLength: Int
    let priority: UInt8?
    /// The history queues of the recent-history exchanges on the route. They get the letter only when it is settled,
    /// because until then it may be routed again.
    let histories: [GroupID]

    /// - Parameter message: the message as the source queue stored it.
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
