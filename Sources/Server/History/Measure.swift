/// A quantity that the history records. Nodes exchange the raw values, so new cases go last; there is room for 64.
package enum Measure: Int, CaseIterable, Sendable {
    case ready, unacknowledged, consumers
    case published, delivered, acknowledged, redelivered
    case expired, rejected, beyondLengthLimit, beyondDeliveryLimit, purged
    case elections
    case confirmed, returned
    /// Unroutable messages; for a queue, those that exceeded a length or delivery limit and were not dead-lettered.
    case dropped
    /// Message copies that an exchange has routed, and messages that matched no queue.
    case routed, unroutable
    case memoryUsed, diskFree, descriptors, sockets
    case bytesWritten, bytesReceived, bytesSent
    /// Deliveries by method, and gets that found the queue empty.
    case toConsumers, toAutoAckConsumers, gets, autoAckGets, emptyGets
    /// The part of a queue's `acknowledged` count that clients acknowledged explicitly.
    case manuallyAcknowledged
    /// The number of commits that were timed, and the sums of the commit and confirm times in microseconds.
    case commits, commitTime, confirmTime
    /// The number of timed confirms in each bucket of `BucketHistogram.times`.
    case confirms100us, confirms250us, confirms500us, confirms1ms, confirms2500us, confirms5ms, confirms10ms
    case confirms25ms, confirms50ms, confirms100ms, confirms250ms, confirms500ms, confirms1s, confirms2500ms
    case confirms5s, confirmsSlower

    static let confirmBuckets = Array(allCases[confirms100us.rawValue...confirmsSlower.rawValue])

    /// Whether the measure is a gauge. The others count the increase within an interval, and can be summed.
    package var isGauge: Bool {
        switch self {
        case .ready, .unacknowledged, .consumers, .memoryUsed, .diskFree, .descriptors, .sockets: true
        default: false
        }
    }
}
