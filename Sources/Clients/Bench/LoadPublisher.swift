import NIOCore
import Primitives

/// The counters that all publishers of a load share on their event loop.
final class PublisherCounters: @unchecked Sendable {
    /// False during the warm-up.
    var isMeasuring = false
    var isStopped = false
    /// The start of the open-loop schedule.
    var start = Instant.zero
    var published: UInt64 = 0
    var confirmed: UInt64 = 0
    var nacked: UInt64 = 0
    var latencies = Latencies()
    var gaps = GapMeter()
    /// The longest delay between a message's scheduled time and its write.
    var longestSendDelay = Interval.zero
    var blockedCount = 0
    /// Why a connection ended unexpectedly.
    var failure: String?
}

/// One publisher, which sends as fast as its window allows or on a fixed schedule. It lives on its event loop.
final class LoadPublisher: @unchecked Sendable {
    /// The number of buffered bytes that triggers a flush within an event loop turn.
    private static let flushThreshold = 256 << 10
    /// The maximum number of messages per turn, so that a publisher without confirms cannot starve the event loop.
    private static let burstLimit = 1024

    private let counters: PublisherCounters
    private let run: UInt32
    private let number: UInt32
    private let connection: any PublisherConnection
    private let routeCount: Int
    /// If this is not 0, the connection has one route for each key.
    private let keys: Int
    private let body: MessageBody
    private let buffer: UnsafeMutableRawBufferPointer
    private let window: UInt64
    /// Nanoseconds between due times; 0 in closed loop.
    private let interval: Double
    private let scheduleOffset: Double
    private let limit: UInt64

    private(set) var log = PublishLog()
    private var nextRoute = 0
    /// A ring indexed by confirm number: the time from which the latency counts, or 0 once the message is settled.
    private var sentAt: [UInt64]
    private var oldestConfirmNumber: UInt64 = 1
    private var outstanding: UInt64 = 0
    private var isScheduled = false

    init(
        counters: PublisherCounters, run: UInt32, number: Int, connection: any PublisherConnection, routeCount: Int,
        options: LoadOptions
    ) {
        self.counters = counters
        self.run = run
        self.number = UInt32(number)
        self.connection = connection
        self.routeCount = routeCount
        keys = options.keys
        body = MessageBody(size: options.bodySize)
        buffer = body.makeBuffer()
        window = UInt64(options.confirmWindow)
        interval = options.rate > 0 ? 1e9 * Double(options.publishers) / options.rate : 0
        scheduleOffset = interval * Double(number) / Double(options.publishers)
        limit = options.backlog == 0 ? .max : options.backlog / UInt64(options.publishers)
        var ringSize = 1024
        while ringSize < 8 * options.confirmWindow { ringSize *= 2 }
        sentAt = window > 0 ? [UInt64](repeating: 0, count: ringSize) : []
    }

    deinit { buffer.deallocate() }

    var isDone: Bool { (counters.isStopped || log.count == limit) && outstanding == 0 }

    func begin() {
        connection.report(to: self)
        publish()
    }

    func fail(_ reason: String) { counters.failure = counters.failure ?? "publisher \(number): \(reason)" }

    func blocked() { counters.blockedCount += 1 }

    func publish() {
        var now = Instant.now()
        var bufferedBytes = 0
        var burstCount = 0
        while !counters.isStopped && log.count < limit && hasCapacity && connection.isWritable(route: nextRoute) {
            var time = now
            if interval > 0 {
                time = dueTime(log.count)
                if time > now { now = .now() }
                if time > now {
                    schedule(at: time)
                    break
                }
                counters.longestSendDelay = max(counters.longestSendDelay, now - time)
            } else if burstCount & 31 == 31 {
                now = .now()
                time = now
            }
            if burstCount == Self.burstLimit {
                schedule(at: now)
                break
            }
            burstCount += 1
            write(time)
            bufferedBytes += body.size
            if bufferedBytes >= Self.flushThreshold {
                connection.flush()
                bufferedBytes = 0
            }
        }
    }

    private var hasCapacity: Bool {
        window == 0 || outstanding < window && log.count + 1 - oldestConfirmNumber < UInt64(sentAt.count)
    }

    private func dueTime(_ sequence: UInt64) -> Instant {
        counters.start + Interval(nanoseconds: UInt64(scheduleOffset + interval * Double(sequence)))
    }

    private func schedule(at time: Instant) {
        guard !isScheduled else { return }
        isScheduled = true
        connection.eventLoop.scheduleTask(deadline: .uptimeNanoseconds(time.nanoseconds)) {
            self.isScheduled = false
            self.publish()
        }
    }

    private func write(_ time: Instant) {
        let sequence = log.publish()
        let stamp = MessageStamp(run: run, publisher: number, sequence: sequence, time: time)
        body.stamp(stamp, into: buffer)
        let route = keys == 0 ? nextRoute : LoadKeys.key(of: stamp, among: keys)
        connection.publish(UnsafeRawBufferPointer(buffer), route: route, confirm: window > 0 ? sequence + 1 : nil)
        nextRoute = nextRoute + 1 == routeCount ? 0 : nextRoute + 1
        counters.published += 1
        guard window > 0 else { return }
        // Confirms are numbered from 1.
        sentAt[Int(sequence + 1) & (sentAt.count - 1)] = max(1, time.nanoseconds)
        outstanding += 1
    }

    func confirmed(_ run: ClosedRange<UInt64>, positive: Bool) {
        let now = Instant.now()
        for number in run {
            guard number >= oldestConfirmNumber, number <= log.count, outstanding > 0 else {
                return fail("the server confirmed message \(number), which was not outstanding")
            }
            let slot = Int(number) & (sentAt.count - 1)
            let time = sentAt[slot]
            sentAt[slot] = 0
            outstanding -= 1
            guard positive else {
                counters.nacked += 1
                continue
            }
            _ = log.confirm(number - 1)
            counters.confirmed += 1
            if counters.isMeasuring { counters.latencies.record(now - Instant(nanoseconds: time)) }
        }
        if counters.isMeasuring { counters.gaps.event(at: now) }
        while oldestConfirmNumber <= log.count && sentAt[Int(oldestConfirmNumber) & (sentAt.count - 1)] == 0 {
            oldestConfirmNumber += 1
        }
        publish()
    }

    func close() async { await connection.close() }
}
