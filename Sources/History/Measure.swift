/// What a history has numbers of. The raw values travel between nodes: a new one gets the next.
package enum Measure: Int, CaseIterable, Sendable {
    case ready, unacknowledged, consumers
    case published, delivered, acknowledged, redelivered
    case expired, rejected, beyondLimit, failedTooOften, purged
    case elections
    case confirmed, returned, dropped
    /// Copies that an exchange has passed on, and messages for which it found no queue.
    case routed, unroutable
    case memoryUsed, diskFree, descriptors, sockets
    case bytesWritten, bytesReceived, bytesSent
    /// The ways in which messages were delivered, and requests that found none.
    case toConsumers, toAutoAckConsumers, gets, autoAckGets, emptyGets
    /// Of a queue's `acknowledged`, those that a client has acknowledged.
    case manuallyAcknowledged

    /// Whether its number says how much there is. The others say how many there were within a time, and add up.
    package var isLevel: Bool {
        switch self {
        case .ready, .unacknowledged, .consumers, .memoryUsed, .diskFree, .descriptors, .sockets: true
        default: false
        }
    }
}
