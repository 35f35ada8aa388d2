import Primitives

/// The blocked dead letters of one queue: which targets they wait for, and which targets have them already.
///
/// It stores only ranges of delivery numbers, which are in the order of the letters. The bodies stay in the log.
struct DeadLetterBacklog {
    /// The most bytes that are fetched at a time, unless one letter is larger.
    static let fetchBytes = 8 << 20
    /// Smaller letters count as this size, so that their sizes need not be stored.
    static let smallSize = 16 << 10
    private static let keyLimit = 1_024

    /// A letter stays here from the moment it is first blocked until it is settled.
    private(set) var numbers = RangeSet<UInt64>()
    private(set) var count = 0
    private(set) var bodyBytes = 0
    /// The letters that each target is to get, besides those in its outbox. No set is empty.
    private(set) var waiting: [GroupID: RangeSet<UInt64>] = [:]
    private var stored: [GroupID: RangeSet<UInt64>] = [:]
    private var largeSizes: [UInt64: Int] = [:]
    var scan = BacklogScan()

    /// For diagnosis: the queue that last blocked a letter and has stored none since.
    var lastBlockingQueue: GroupID?
    /// For diagnosis: a letter without a route.
    private(set) var unroutable: (number: UInt64, key: String)?
    /// The routing keys of the letters that had no route; nil if they are too many.
    private(set) var unroutableKeys: Set<Bytes>? = []
    /// A letter was larger than the byte limit of its target.
    var hasOversizedLetter = false

    var isEmpty: Bool { count == 0 }

    /// The queue for which the oldest letter waits.
    var blockingQueue: GroupID? {
        waiting.min { ($0.value.lowest, $0.key) < ($1.value.lowest, $1.key) }?.key ?? lastBlockingQueue
    }

    mutating func insert(_ number: UInt64, _ letter: UnsettledDeadLetter) {
        scan.routedIn = min(scan.routedIn, letter.routedIn)
        for queue in letter.storedIn { stored[queue, default: RangeSet()].insert(number) }
        guard !numbers.contains(number) else { return }
        numbers.insert(number)
        count += 1
        bodyBytes += letter.bodyLength
        if letter.message.count > DeadLetterBacklog.smallSize { largeSizes[number] = letter.message.count }
    }

    /// Removes a letter that is settled or recalled.
    ///
    /// - Parameter bodyLength: nil if it is unknown, and then counts as the mean.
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
        scan.pass(number)
        for queue in storingQueues(of: number) { stored.remove(number, at: queue) }
    }

    mutating func wait(_ number: UInt64, for target: GroupID, _ letter: UnsettledDeadLetter) {
        insert(number, letter)
        waiting[target, default: RangeSet()].insert(number)
        lastBlockingQueue = target
    }

    mutating func noteUnroutable(_ number: UInt64, keys: [Bytes]) {
        if unroutable == nil { unroutable = (number, String(decoding: keys[0])) }
        unroutableKeys?.formUnion(keys)
        if unroutableKeys?.count ?? 0 > DeadLetterBacklog.keyLimit { unroutableKeys = nil }
    }

    /// Forgets the route of a letter that is being routed again.
    mutating func clearRoute(of number: UInt64) {
        for target in targets(of: number) { waiting.remove(number, at: target) }
        if unroutable?.number == number { unroutable = nil }
        scan.pass(number)
    }

    /// The queues that the letter waits for, in no order.
    func targets(of number: UInt64) -> [GroupID] { numbers.contains(number) ? waiting.keys(with: number) : [] }

    /// The queues that have stored the letter, in no particular order.
    func storingQueues(of number: UInt64) -> [GroupID] { stored.keys(with: number) }

    /// Whether no earlier letter waits for the target, or may turn out to do so.
    func isNext(_ number: UInt64, for target: GroupID) -> Bool {
        number <= waiting[target]?.lowest ?? .max && scan.allows(number, to: target)
    }

    /// Returns the longest prefix of `letters` that fits into one fetch.
    func batch(of letters: RangeSet<UInt64>, limit: Int = .max) -> [UInt64] {
        var batch: [UInt64] = []
        var bytes = 0
        for number in letters.ranges.joined() {
            bytes += largeSizes[number] ?? DeadLetterBacklog.smallSize
            guard batch.isEmpty || batch.count < limit && bytes <= DeadLetterBacklog.fetchBytes else { break }
            batch.append(number)
        }
        return batch
    }
}

extension RangeSet<UInt64> {
    /// The lowest number, or `UInt64.max` if the set is empty.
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
