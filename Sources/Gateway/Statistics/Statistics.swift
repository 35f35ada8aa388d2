package import Primitives

/// What an event loop has counted since the node started.
package struct Statistics {
    /// What came and went.
    package var churn = Churn()
    /// Taken every few seconds.
    fileprivate var samples = (older: TrafficSample(), newer: TrafficSample())
    /// Of channels that have ended.
    var endedTraffic = MessageTraffic()
    var endedByVirtualHost: [Bytes: VirtualHostTraffic] = [:]
    var exchanges = ExchangeTallies()
    /// Bytes of the bodies that clients published, as RabbitMQ groups them.
    package var messageSizes = BucketHistogram(
        bounds: [100, 1_000, 10_000, 100_000, 1_000_000, 10_000_000, 50_000_000, 100_000_000])
    /// From the arrival of a publish to its confirm, of one publish of each channel at a time.
    package var confirmTimes = BucketHistogram.times
}

/// What a broker had counted at some moment.
package struct TrafficSample: Sendable {
    /// Messages.
    package var traffic = MessageTraffic()
    /// What came and went.
    package var churn = Churn()
    /// By the bytes of the virtual hosts' names.
    package var virtualHosts: [Bytes: VirtualHostTraffic] = [:]
    /// When that was.
    package var at = Instant.zero
}

extension BrokerLoop {
    private static let sampleInterval = Interval.seconds(5)

    /// What was counted until now.
    package var sample: TrafficSample {
        TrafficSample(traffic: traffic, churn: statistics.churn, virtualHosts: trafficByVirtualHost, at: now)
    }

    /// What clients have published since the last call, by exchange.
    package func takeExchangeTallies() -> [ExchangeTally] { statistics.exchanges.take() }

    func takeSample() {
        guard now - statistics.samples.newer.at >= BrokerLoop.sampleInterval else { return }
        statistics.samples = (statistics.samples.newer, sample)
    }

    /// What was counted until five to ten seconds ago, for rates.
    package var earlierSample: TrafficSample {
        statistics.samples.older.at == .zero ? statistics.samples.newer : statistics.samples.older
    }
}
