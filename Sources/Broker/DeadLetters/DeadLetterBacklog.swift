import Gateway
import Primitives

/// The blocked dead letters of one queue: which targets they wait for, and which targets have stored them.
///
/// It stores only ranges of delivery numbers, which are in dead-lettering order. The bodies stay in the log.
struct DeadLetterBacklog {
    /// The most bytes that are fetched at a time, unless a single dead letter is larger.
    static let fetchBytes = 8 << 20
    /// Smaller dead letters count as this size, so that their sizes need not be stored.
    static let smallSize = 16 << 10
    private static let keyLimit = 1_024

    /// A dead letter stays in this set from when it is first blocked until it is settled.
    private(set) var numbers = RangeSet<UInt64>()
    private(set) var count = 0
    private(set) var bodyBytes = 0
    /// The dead letters that wait for each target, excluding those in its outbox. No set is empty.
    private(set) var waiting: [GroupID: RangeSet<UInt64>] = [:]
    private var storedByTarget: [GroupID: RangeSet<UInt64>] = [:]
    private var largeSizes: [UInt64: Int] = [:]
    var scan = BacklogScan()
    var sessions = SessionBacklog()

    /// For diagnostics: the queue that last blocked a dead letter and has stored none since.
    var lastBlockingQueue: GroupID?
    /// For diagnostics: the dead letters that have no route, and a routing key that is nil only if there are none.
    private var unroutable = RangeSet<UInt64>()
    private(set) var unroutableKey: String?
    /// The routing keys of the unroutable dead letters; nil if there are more than `keyLimit`.
    private(set) var unroutableKeys: Set<Bytes>? = []
    /// Whether a dead letter was larger than its target's `max-length-bytes`.
    var hasOversizedDeadLetter = false

    var isEmpty: Bool { count == 0 }

    var blockingQueue: GroupID? {
        waiting.min { ($0.value.lowest, $0.key) < ($1.value.lowest, $1.key) }?.key ?? lastBlockingQueue
    }

    mutating func insert(_ number: UInt64, _ deadLetter: UnsettledDeadLetter) {
        scan.routedGeneration = min(scan.routedGeneration, deadLetter.routedGeneration)
        for queue in deadLetter.storedIn { storedByTarget[queue, default: RangeSet()].insert(number) }
        guard !numbers.contains(number) else { return }
        numbers.insert(number)
        count += 1
        bodyBytes += deadLetter.bodyLength
        if deadLetter.message.count > DeadLetterBacklog.smallSize { largeSizes[number] = deadLetter.message.count }
    }

    /// Removes a dead letter that was settled, or recalled by its queue. A nil `bodyLength` counts as the mean length.
    mutating func remove(_ number: UInt64, bodyLength: @autoclosure () -> Int?) {
        guard numbers.contains(number) else { return }
        bodyBytes = max(0, bodyBytes - (bodyLength() ?? bodyBytes / count))
        count -= 1
        guard count > 0 else {
            self = DeadLetterBacklog()
            return
        }
        numbers.remove(number)
        largeSizes[number] = nil
        sessions.remove(number)
        scan.pass(number)
        for queue in storingQueues(of: number) { storedByTarget.remove(number, at: queue) }
    }

    mutating func wait(_ number: UInt64, for target: GroupID, _ deadLetter: UnsettledDeadLetter) {
        insert(number, deadLetter)
        waiting[target, default: RangeSet()].insert(number)
        lastBlockingQueue = target
    }

    mutating func noteUnroutable(_ number: UInt64, keys: [Bytes]) {
        if number <= unroutable.lowest { unroutableKey = String(decoding: keys[0]) }
        unroutable.insert(number)
        unroutableKeys?.formUnion(keys)
        if unroutableKeys?.count ?? 0 > DeadLetterBacklog.keyLimit { unroutableKeys = nil }
    }

    /// Forgets the route of a dead letter that is being routed again.
    mutating func clearRoute(of number: UInt64) {
        for target in targets(of: number) { waiting.remove(number, at: target) }
        unroutable.remove(number)
        if unroutable.isEmpty { unroutableKey = nil }
        scan.pass(number)
    }

    /// The queues that the dead letter waits for, unordered.
    func targets(of number: UInt64) -> [GroupID] { numbers.contains(number) ? waiting.keys(with: number) : [] }

    /// Whether the dead letter waits for a queue or an MQTT session.
    func isWaiting(_ number: UInt64) -> Bool { !targets(of: number).isEmpty || sessions.contains(number) }

    /// The queues that have stored the dead letter, unordered.
    func storingQueues(of number: UInt64) -> [GroupID] { storedByTarget.keys(with: number) }

    /// Whether no earlier dead letter waits for the target, or could do so after the scan.
    func isNext(_ number: UInt64, for target: GroupID) -> Bool {
        number <= waiting[target]?.lowest ?? .max && scan.allows(number, to: target)
    }

    /// Returns the longest prefix of `deadLetters` that fits into one fetch.
    func batch(of deadLetters: RangeSet<UInt64>, limit: Int = .max) -> [UInt64] {
        var batch: [UInt64] = []
        var bytes = 0
        for number in deadLetters.ranges.joined() {
            bytes += largeSizes[number] ?? DeadLetterBacklog.smallSize
            guard batch.isEmpty || batch.count < limit && bytes <= DeadLetterBacklog.fetchBytes else { break }
            batch.append(number)
        }
        return batch
    }
}

extension RangeSet<UInt64> {
    var lowest: UInt64 { ranges.first?.lowerBound ?? .max }

    mutating func insert(_ number: UInt64) { insert(contentsOf: number..<number + 1) }

    mutating func remove(_ number: UInt64) {
        if contains(number) { remove(contentsOf: number..<number + 1) }
    }
}

extension [GroupID: RangeSet<UInt64>] {
    fileprivate func keys(with number: UInt64) -> [GroupID] { compactMap { $0.value.contains(number) ? $0.key : nil } }

    fileprivate mutating func remove(_ number: UInt64, at key: GroupID) {
        self[key]?.remove(number)
        if self[key]?.isEmpty == true { self[key] = nil }
    }
}
