package import Primitives

/// What an event loop has counted since the node started.
package struct Statistics {
    /// What came and went.
    package var churn = Churn()
    /// Taken every few seconds.
    fileprivate var samples = (older: TrafficSample(), newer: TrafficSample())
    /// The traffic of channels that have ended.
    var endedTraffic = ByProtocol(repeating: MessageTraffic())
    /// The dead letters that this loop has published. They belong to no client.
    package internal(set) var deadLetters = MessageTraffic()
    var endedByVirtualHost: [Bytes: VirtualHostTraffic] = [:]
    var exchanges = ExchangeTallies()
    /// Bytes of the bodies that clients published, as RabbitMQ groups them.
    package var messageSizes = ByProtocol(
        repeating: BucketHistogram(bounds: [
            100, 1_000, 10_000, 100_000, 1_000_000, 10_000_000, 50_000_000, 100_000_000,
        ]))
    /// From the arrival of a publish to its confirm, of one publish of each channel at a time.
    package var confirmTimes = BucketHistogram.times
}

/// What a broker had counted at some moment.
package struct TrafficSample: Sendable {
    /// The messages of all protocols, and the dead letters.
    package var traffic = MessageTraffic()
    package var protocols = ByProtocol(repeating: MessageTraffic())
    /// What came and went.
    package var churn = Churn()
    /// By the bytes of the virtual hosts' names.
    package var virtualHosts: [Bytes: VirtualHostTraffic] = [:]
    /// When that was.
    package var at = Instant.zero
}

extension BrokerLoop {
    private static let sampleInterval = Interval.seconds(5)

    /// The messages between clients and this loop since it started.
    package var trafficByProtocol: ByProtocol<MessageTraffic> {
        channels.values.reduce(into: statistics.endedTraffic) { $0[$1.connection.clientProtocol] += $1.traffic }
    }

    /// The messages of all protocols, and the dead letters.
    package var traffic: MessageTraffic { total(trafficByProtocol) }

    private func total(_ protocols: ByProtocol<MessageTraffic>) -> MessageTraffic {
        protocols.values.reduce(into: statistics.deadLetters, +=)
    }

    /// What was counted until now.
    package var sample: TrafficSample {
        let protocols = trafficByProtocol
        return TrafficSample(
            traffic: total(protocols), protocols: protocols, churn: statistics.churn,
            virtualHosts: trafficByVirtualHost, at: now)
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
