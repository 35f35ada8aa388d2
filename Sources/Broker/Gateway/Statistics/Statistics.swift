package import Primitives

package struct Statistics {
    package var churn = Churn()
    var closedClients = ClientSums()
    /// The two latest samples, taken every `sampleInterval`.
    var olderSample = TrafficSample()
    var newerSample = TrafficSample()
    var endedTraffic = ByProtocol(repeating: MessageTraffic())
    /// The dead letters that this loop has published. They belong to no client.
    package var deadLetters = MessageTraffic()
    /// The messages that asked for a delay in a form that has no effect.
    package internal(set) var ignoredDelays: UInt64 = 0
    var endedByVirtualHost: [Bytes: VirtualHostTraffic] = [:]
    var exchanges = ExchangeCountTable()
    /// The body sizes of published messages in bytes, with RabbitMQ's histogram buckets.
    package var messageSizes = ByProtocol(
        repeating: BucketHistogram(bounds: [
            100, 1_000, 10_000, 100_000, 1_000_000, 10_000_000, 50_000_000, 100_000_000,
        ]))
    /// The latency from the arrival of a publish to its confirm, sampled for one publish per channel at a time. For the
    /// stream protocol, every batch is timed from when it is sent.
    package var confirmTimes = BucketHistogram.times
}

/// An event loop's counters at one point in time.
package struct TrafficSample: Sendable {
    /// The messages of all protocols, and the dead letters.
    package var traffic = MessageTraffic()
    package var protocols = ByProtocol(repeating: MessageTraffic())
    package var churn = Churn()
    /// Keyed by the bytes of the virtual host's name.
    package var virtualHosts: [Bytes: VirtualHostTraffic] = [:]
    package var at = Instant.zero
}
