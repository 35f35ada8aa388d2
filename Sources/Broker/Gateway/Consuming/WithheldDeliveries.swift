import Messages
import Primitives
import QuorumQueue

/// Messages that were assigned to a consumer whose client cannot read them.
///
/// The queue treats them as unacknowledged deliveries, so the client still gets later messages and nothing is lost.
/// They are requeued periodically, for a consumer that can read them.
struct WithheldDeliveries {
    fileprivate static let delays = Interval.seconds(1)...Interval.seconds(4)

    fileprivate var numbers: [UInt64] = []
    fileprivate var requeueTime = Instant.zero
    fileprivate var delay = WithheldDeliveries.delays.lowerBound

    /// The converted sizes of oversized messages, by fingerprint. A requeued message returns with a new delivery
    /// number, and should not be converted again.
    private var oversizedSizes: [UInt64: Int] = [:]

    var isEmpty: Bool { numbers.isEmpty }

    /// Returns the converted size of a message that is known to be too large for the client.
    @inline(__always)
    func knownSize(of envelope: MessageView) -> Int? {
        oversizedSizes.isEmpty ? nil : oversizedSizes[envelope.fingerprint]
    }

    mutating func remember(size: Int, of envelope: MessageView) {
        // Most of the cached messages have left the queue by now.
        if oversizedSizes.count >= max(256, 2 * numbers.count) { oversizedSizes = [:] }
        oversizedSizes[envelope.fingerprint] = size
    }
}

extension Subscription {
    func withhold(_ number: UInt64, _ reason: UndeliverableReason) {
        session?.logUndeliverable(reason, in: queue)
        if withheld.isEmpty { withheld.requeueTime = channel.gateway.now + withheld.delay }
        withheld.numbers.append(number)
        session?.setPrefetch(consumer, window) {}
    }

    /// The most unsettled messages that the queue may assign to this consumer; 0 leaves the limit to the queue.
    var window: UInt32 {
        let baseWindow = throttle.flow == .full ? outstandingLimit : 1
        guard !withheld.isEmpty else { return baseWindow }
        return UInt32(
            clamping: Int(baseWindow == 0 ? QueueSettings().defaultPrefetch : baseWindow) + withheld.numbers.count)
    }

    func requeueWithheld(now: Instant) {
        guard !withheld.isEmpty, now >= withheld.requeueTime else { return }
        withheld.delay = min(withheld.delay + withheld.delay, WithheldDeliveries.delays.upperBound)
        requeueWithheld()
    }

    func requeueWithheld() {
        guard !withheld.isEmpty else { return }
        let numbers = withheld.numbers
        withheld.numbers = []
        // The window shrinks first, or the client could be sent more than its prefetch count.
        if state == .active { session?.setPrefetch(consumer, window) {} }
        for number in numbers { requeue(number...number, .unused) }
    }
}

extension MessageView {
    fileprivate var fingerprint: UInt64 {
        let size = exchange.count + routingKey.count + body.count
        let head = CRC32C.checksum(properties) &+ UInt32(truncatingIfNeeded: size)
        return UInt64(head) << 32 | UInt64(CRC32C.checksum(body))
    }
}
