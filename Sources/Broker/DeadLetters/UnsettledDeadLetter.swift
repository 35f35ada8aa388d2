import Gateway
import Messages
import Primitives
import QuorumQueue

struct UnsettledDeadLetter {
    /// A smaller dead letter is copied, because a slice would keep its whole log entry in memory.
    private static let copyThreshold = 512 << 10

    let message: Bytes
    let deliveryRecord: DeliveryRecord
    /// The number that its queue assigned, which is the same on every node; nil for queues of older releases.
    let identity: UInt64?
    /// The number of outstanding answers from target queues, plus one while the dead letter is being routed.
    var open = 1
    var storedIn: [GroupID] = []
    /// See `DeadLetterTargets.countsAsRouted`.
    var countsAsRouted = false
    /// The target queues that have not answered yet.
    var pending: [GroupID] = []
    /// Whether the dead letter has no route, or a target cannot take it until the topology changes.
    var awaitsTopologyChange = false
    /// Whether its last routing failed, so that it may match any queue.
    var hasUnknownRoute = false
    var countsTowardsByteLimit = true
    /// The result of its last routing, and the generation of the topology at that time.
    var routed: RoutedDeadLetter?
    var routedGeneration: UInt64 = 0

    init(_ message: Bytes, _ deliveryRecord: DeliveryRecord, identity: UInt64?) {
        self.message =
            message.count < UnsettledDeadLetter.copyThreshold ? message.withUnsafeBytes { Bytes(copying: $0) } : message
        self.deliveryRecord = deliveryRecord
        self.identity = identity
    }

    mutating func expectAnswer(of queue: GroupID) {
        open += 1
        pending.append(queue)
    }

    var bodyLength: Int { message.withUnsafeBytes { (try? MessageView($0))?.body.count ?? $0.count } }
}

struct DeadLetterTargets {
    /// The last element is `DeadLetterPublisher.bridge` if there may be MQTT subscribers.
    var queues: [GroupID] = []
    /// Whether there is a queue, or a subscriber that is known to match.
    var hasKnownTarget = false
    /// Whether the dead letter counts as routed even if no queue stores it: it is in a cycle, or its targets have it.
    var countsAsRouted = false
    /// A queue that is omitted, because the dead letter would return to it in an endless cycle.
    var cycleQueue: String?
}

struct RoutedDeadLetter {
    let head: Bytes
    let addressEnd: Int
    /// The length of the body, which is a suffix of the original stored message.
    let bodyLength: Int
    let priority: UInt8?
    /// The history queues of the recent-history exchanges on the route. They get the dead letter only when it is
    /// settled, because until then it may be routed again.
    let historyQueues: [GroupID]
    /// In milliseconds.
    var expiration: UInt64?
    /// The original publisher's ID, which is used instead of the dead letter's number.
    var publishingID: PublishingID?
    /// False for a message of the delay queue.
    var isDeadLetter = true

    /// Calls `use` with the head and the body, given the message as the source queue stored it.
    func withParts<Result>(of message: Bytes, _ use: (borrowing EnvelopeHead, UnsafeRawBufferPointer) -> Result)
        -> Result
    {
        var head = EnvelopeHead()
        head.restore(self.head, addressEnd: addressEnd)
        return message.withUnsafeBytes { use(head, UnsafeRawBufferPointer(rebasing: $0[($0.count - bodyLength)...])) }
    }

    func storeInHistoryQueues(_ message: Bytes, _ internalPublisher: InternalPublisher) {
        for group in historyQueues { withParts(of: message) { internalPublisher.store($0, $1, in: group) } }
    }
}
