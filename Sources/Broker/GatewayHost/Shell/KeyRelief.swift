import Gateway
import Logging
import Primitives
import QueueHost
import Replication
import Synchronization

/// One round of limiting the deduplication keys that a node's queues remember. Consumers cannot free that memory, so it
/// could keep a memory alarm on with empty queues.
final class KeyRelief: Sendable {
    /// The memory of one key, in bytes.
    private static let keySize: UInt64 = 100
    /// The time that the shards get to count. One that is late only makes the round forget less.
    private static let countingTime = Interval.milliseconds(100)

    private let allowed: Int
    private let logger: Logger
    private let total = Atomic(0)

    /// - Parameter limit: the node's memory limit in bytes, of which the keys may keep a quarter.
    init(limit: UInt64, logger: Logger) {
        allowed = Int(clamping: limit / 4 / KeyRelief.keySize)
        self.logger = logger
    }

    func run(on broker: some WiredNode) {
        broker.onEachShard { [self] in total.add($0.rememberedKeyCount, ordering: .relaxed) }
        broker.schedule(after: KeyRelief.countingTime) { [self, weak broker] in
            let count = total.load(ordering: .relaxed)
            let fraction = count > allowed ? Double(allowed) / Double(count) : 1
            if count > 0 { broker?.onEachShard { [self] in log(forgotten: $0.forgetKeys(keeping: fraction)) } }
        }
    }

    private func log(forgotten count: Int) {
        guard count > 0 else { return }
        logger.warning(
            "forgetting deduplication keys early because of a memory alarm; duplicates may pass",
            metadata: ["keys": "\(count)"])
    }
}
