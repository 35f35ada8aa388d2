import Gateway
import Primitives
import QueueClient
import QuorumQueue
import Topology

/// The state of consuming one queue's dead letters, for the `DeadLetterPublisher`.
final class DeadLetterSource {
    static let consumer: UInt32 = 1
    /// The minimum prefetch count. It also applies until the size of the dead letters is known.
    static let minPrefetch: UInt32 = 8
    private static let targetBytesInFlight = 16 << 20
    /// The bytes at which deliveries are paused. The leader may send as much again before it sees the pause.
    private static let pauseBytes = targetBytesInFlight / 2

    private unowned let publisher: DeadLetterPublisher
    let handle: QueueHandle
    let session: SessionID
    /// The dead letters in memory, by number. A blocked one is here only while it is being routed or sent.
    var deadLetters: [UInt64: UnsettledDeadLetter] = [:]
    /// The size of the `deadLetters` that have `countsTowardsByteLimit` set.
    private(set) var bytes = 0 { didSet { publisher.bytes += bytes - oldValue } }
    /// The size of the fetched dead letters that the topic bridge has not answered. No fetch starts until it is 0.
    var bridgedBytes = 0
    /// The dead letters to route, in order.
    var unrouted = Ring<UInt64>()
    /// Dead letters whose metadata check has succeeded. They are routed before `unrouted`.
    var metadataChecked = Ring<UInt64>()
    var isQueuedForRouting = false
    /// Dead letters that wait for a metadata check, in order.
    var awaitingSync: [UInt64] = []
    /// The delivery numbers of unsettled traced dead letters, by trace name, so that a retry is not traced again.
    private var traces: [String: UInt64] = [:]
    var lastUse: Instant
    private var prefetch = DeadLetterSource.minPrefetch
    private var largestSize = 1
    private var isPaused = false

    var backlog = DeadLetterBacklog()
    var idle = IdleDeadLetters()
    /// The MQTT session for which the last fetch began; nil if it had another purpose.
    var retriedSession: UInt64?
    /// Dead letters with a lower identity were given to an earlier forwarder. Nil if the queue cannot tell.
    private var firstOwnIdentity: UInt64?
    /// The highest identity of a dead letter that was kept because the dead-letter exchange did not exist.
    private var lastWithoutExchange: UInt64?
    /// Kept up to date only while the `BacklogFetcher` lists this source.
    var routes: DeadLetterRouteTracker?
    private var reportedBacklog = BlockedDeadLetters()
    private(set) var fetch: BacklogFetch?
    /// No fetch starts before this time.
    private(set) var nextFetch = Instant.zero
    private var nextCopyNumber: UInt64 = 1
    /// Whether the `BacklogFetcher` lists this source. `lastFetchTarget` is the target of the source's last fetch.
    var isListedInFetcher = false
    var lastFetchTarget = GroupID.topology
    /// For each consumer, the offset that converts the numbers of its next delivery to `UnsettledDeadLetter.identity`.
    private var identityOffsets: [UInt32: UInt64] = [:]
    var floor = FloorReader()
    /// The number of the last delivery, and later numbers that the queue recalled before they arrived.
    private var lastReceived: UInt64 = 0
    private var recalledEarly: Set<UInt64> = []
    /// The ID under which targets deduplicate these dead letters. It is read once the metadata has the queue.
    private(set) lazy var publisherID: UInt64 = {
        let createdAt = handle.gateway.node.topology.queue(group: handle.group)?.createdAt ?? .zero
        return Bytes("dead letters of \(handle.group.rawValue) \(createdAt.milliseconds)").withUnsafeBytes {
            JobKey(hashing: $0, seed: 0).low
        }
    }()

    init(of publisher: DeadLetterPublisher, handle: QueueHandle, session: SessionID, now: Instant) {
        self.publisher = publisher
        self.handle = handle
        self.session = session
        lastUse = now
    }

    /// Records a trace ID, and returns whether it was new.
    func isNew(_ trace: String, _ number: UInt64) -> Bool { traces.updateValue(number, forKey: trace) == nil }

    func add(_ message: Bytes, number: UInt64, _ deliveryRecord: DeliveryRecord) {
        lastReceived = number
        guard recalledEarly.remove(number) == nil else { return }
        let deadLetter = UnsettledDeadLetter(
            message, deliveryRecord, identity: identityOffsets[DeadLetterSource.consumer].map { number &+ $0 })
        let previous = deadLetters.updateValue(deadLetter, forKey: number)
        precondition(previous == nil, "the queue client lets each delivery through once")
        if isInherited(deadLetter) { idle.doubt(number) }
        bytes += message.count
        unrouted.append(number)
    }

    func noteLackOfExchange(for deadLetter: UnsettledDeadLetter) {
        lastWithoutExchange = max(lastWithoutExchange ?? 0, deadLetter.identity ?? 0)
    }

    func mayHaveLackedExchange(_ deadLetter: UnsettledDeadLetter) -> Bool {
        isInherited(deadLetter) || lastWithoutExchange.map { deadLetter.identity ?? 0 <= $0 } ?? false
    }

    /// Whether an earlier forwarder may have had the dead letter.
    func isInherited(_ deadLetter: UnsettledDeadLetter) -> Bool {
        deadLetter.deliveryRecord.redelivered && deadLetter.identity ?? 0 < firstOwnIdentity ?? .max
    }

    /// Sets the prefetch count to the number of largest-size dead letters that fit into `targetBytesInFlight`.
    func adaptPrefetch(to size: Int) {
        largestSize = max(largestSize, size)
        let fittingCount = UInt32(clamping: DeadLetterSource.targetBytesInFlight / largestSize)
        let newPrefetch = min(
            max(fittingCount, DeadLetterSource.minPrefetch), handle.gateway.configuration.deadLetterWindow)
        guard newPrefetch != prefetch else { return }
        prefetch = newPrefetch
        _ = handle.client.setPrefetch(session, consumer: DeadLetterSource.consumer, newPrefetch)
        handle.markDirty()
    }

    /// Pauses or resumes the deliveries. The prefetch alone cannot bound memory, because dead letters are assigned
    /// before their size is known here.
    /// - Parameter isNodeFull: all sources together hold too much. A source that holds nothing is not paused.
    func updatePause(isNodeFull: Bool) {
        let limit = isPaused ? DeadLetterSource.pauseBytes / 2 : DeadLetterSource.pauseBytes
        let isFull = bytes >= limit || isNodeFull && bytes > 0
        guard isFull != isPaused else { return }
        isPaused = isFull
        handle.client.setPaused(session, consumer: DeadLetterSource.consumer, isFull)
        handle.markDirty()
    }

    func settled(_ number: UInt64) {
        guard let deadLetter = deadLetters[number] else { return }
        backlog.remove(number, bodyLength: deadLetter.bodyLength)
        floor.noteSettled(deadLetter.identity)
        releaseWindow(of: number)
        forget(number)
    }

    private func releaseWindow(of number: UInt64) {
        guard let deadLetter = deadLetters[number], deadLetter.countsTowardsByteLimit else { return }
        deadLetters[number]?.countsTowardsByteLimit = false
        bytes -= deadLetter.message.count
    }

    private func forget(_ number: UInt64) {
        deadLetters[number] = nil
        precondition(bytes >= 0 && (bytes == 0 || !deadLetters.isEmpty), "the bytes are those of the letters")
        if deadLetters.isEmpty && deadLetters.capacity > 64 { deadLetters = [:] }
        if !traces.isEmpty { traces = traces.filter { $0.value != number } }
    }

    /// Forgets all dead letters. Their queue still has them.
    func removeAll() {
        deadLetters = [:]
        bytes = 0
        backlog = DeadLetterBacklog()
        idle = IdleDeadLetters()
        reportedBacklog = BlockedDeadLetters()
        fetch = nil
        unrouted.removeAll()
        metadataChecked.removeAll()
    }

    // MARK: Blocked letters

    /// Adds a dead letter to the backlog, and drops it from memory unless it is being routed or sent.
    func block(_ number: UInt64) {
        guard let deadLetter = deadLetters[number] else { return }
        backlog.insert(number, deadLetter)
        publisher.fetcher.add(self)
        releaseWindow(of: number)
        if deadLetter.open == 0 {
            idle.insert(number, waitingFor: deadLetter.hasUnknownRoute ? nil : backlog.targets(of: number))
            forget(number)
        }
        publisher.updatePause(self)
    }

    /// Reports a changed backlog to the queue, so that blocked dead letters do not use up the prefetch.
    func reportBacklog() {
        guard backlog.count + reportedBacklog.count > 0 else { return }
        let topology = handle.gateway.node.topology
        var report = BlockedDeadLetters(
            count: backlog.count, bytes: backlog.bodyBytes,
            queue: backlog.blockingQueue.flatMap { topology.queue(group: $0)?.name }, routingKey: backlog.unroutableKey)
        report.hasFullSession = !backlog.sessions.isEmpty && topology.isEnabled(.mqttOffers)
        if report != reportedBacklog {
            reportedBacklog = report
            handle.client.report(report, of: session, consumer: DeadLetterSource.consumer)
            handle.markDirty()
        }
        guard topology.isEnabled(.idleDeadLetters) else { return }
        for range in idle.takeUnreported().ranges {
            handle.client.markIdle(session, consumer: DeadLetterSource.consumer, ClosedRange(range))
            handle.markDirty()
        }
    }

    /// Routes blocked dead letters again. Those that are not in memory are first fetched from the queue.
    func beginFetch(of numbers: [UInt64], for target: GroupID?) {
        invariant(self.fetch == nil && !numbers.isEmpty, "a source has one fetch at a time, which is not empty")
        var fetch = BacklogFetch(target: target, startedAt: handle.gateway.now, numbers: Set(numbers))
        var notInMemory = RangeSet<UInt64>()
        for number in numbers where deadLetters[number] == nil { notInMemory.insert(number) }
        for range in notInMemory.ranges {
            idle.remove(range)
            fetch.sequence = handle.client.reread(
                session, consumer: DeadLetterSource.consumer, ClosedRange(range), numberedFrom: nextCopyNumber)
            for number in range {
                fetch.originals[nextCopyNumber] = number
                nextCopyNumber += 1
            }
        }
        self.fetch = fetch
        if notInMemory.isEmpty { routeFetched() } else { handle.markDirty() }
    }

    private func receiveCopies(_ bodies: MessageBodies, from first: UInt64, _ deliveryRecord: DeliveryRecord) {
        for (offset, body) in bodies.enumerated() {
            let copy = first + UInt64(offset)
            guard let number = fetch?.originals[copy] else { continue }
            var deadLetter = UnsettledDeadLetter(body, deliveryRecord, identity: identityOffsets[0].map { copy &+ $0 })
            deadLetter.open = 0
            deadLetter.countsTowardsByteLimit = false
            deadLetter.storedIn = backlog.storingQueues(of: number)
            fetch?.copies[number] = deadLetter
        }
    }

    private func routeFetched() {
        guard let fetched = fetch else { return }
        fetch = BacklogFetch(target: fetched.target, startedAt: fetched.startedAt, numbers: [])
        for number in fetched.numbers.sorted() {
            guard var deadLetter = deadLetters[number] ?? fetched.copies[number] else {
                // The copy was lost in a leader change. The dead letter keeps its position and is fetched again.
                nextFetch = handle.gateway.now + .milliseconds(1)
                idle.insert(number, waitingFor: fetched.target == nil ? nil : backlog.targets(of: number))
                continue
            }
            deadLetter.open += 1
            deadLetters[number] = deadLetter
            fetch?.numbers.insert(number)
            unrouted.append(number)
        }
        if fetch?.numbers.isEmpty == true { fetch = nil }
        publisher.scheduleRouting(self)
    }

    /// Replaces the result of a dead letter's last routing.
    func noteRouted(_ number: UInt64, awaitsTopologyChange: Bool) {
        deadLetters[number]?.awaitsTopologyChange = awaitsTopologyChange
        deadLetters[number]?.hasUnknownRoute = false
        deadLetters[number]?.routedGeneration = handle.gateway.node.topology.generation
        backlog.clearRoute(of: number)
        guard fetch?.sequence == nil else { return }
        fetch?.numbers.remove(number)
        if fetch?.numbers.isEmpty == true { fetch = nil }
    }
}

/// Identifies a dead letter in flight. The number alone is not unique, because each session counts from 1.
struct DeadLetterID {
    let source: DeadLetterSource
    let number: UInt64

    /// Nil when the dead letter is not in memory.
    var unsettled: UnsettledDeadLetter? { source.deadLetters[number] }
}

extension DeadLetterSource: QueueSessionDelegate {
    func delivered(consumer: UInt32, firstNumber: UInt64, _ deliveryRecord: DeliveryRecord, _ bodies: MessageBodies) {
        defer { identityOffsets[consumer] = nil }
        guard consumer != 0 else { return receiveCopies(bodies, from: firstNumber, deliveryRecord) }
        publisher.receive(bodies, from: firstNumber, deliveryRecord, of: self)
    }

    func setPositionOffset(_ consumer: UInt32, offset: UInt64) { identityOffsets[consumer] = offset }

    func applied(through: UInt64) {
        if let sequence = fetch?.sequence, sequence <= through { routeFetched() }
    }

    func recalled(_ numbers: ClosedRange<UInt64>) {
        if numbers.lowerBound > lastReceived { recalledEarly.insert(numbers.lowerBound) }
        let inMemory = numbers.count <= deadLetters.count ? Array(numbers) : deadLetters.keys.filter(numbers.contains)
        let blocked = backlog.numbers.intersection(RangeSet(Range(numbers))).ranges.joined()
        idle.remove(Range(numbers))
        for number in inMemory + blocked {
            backlog.clearRoute(of: number)
            backlog.remove(number, bodyLength: nil)
            releaseWindow(of: number)
            forget(number)
            fetch?.numbers.remove(number)
        }
        if fetch?.numbers.isEmpty == true && fetch?.sequence == nil { fetch = nil }
    }

    func outcome(_ outcome: Outcome, of sequence: UInt64) {
        if case .floor(let read) = outcome { floor.receive(read) }
        if case .nextNumber(let number) = outcome { firstOwnIdentity = number }
        if case .consumerRefused = outcome { publisher.end(self) }
    }

    /// Another node publishes this queue's dead letters.
    func consumerGone(_ consumer: UInt32) { publisher.end(self) }
    func ended(_ end: SessionEnd) { publisher.end(self) }
}
