package import Primitives
import Topology

extension GatewayLoop {
    private static let sampleInterval = Interval.seconds(5)

    /// The messages between clients and this loop since it started.
    package var trafficByProtocol: ByProtocol<MessageTraffic> {
        channels.values.reduce(into: statistics.endedTraffic) { $0[$1.connection.clientProtocol] += $1.traffic }
    }

    package var traffic: MessageTraffic { total(trafficByProtocol) }

    private func total(_ protocols: ByProtocol<MessageTraffic>) -> MessageTraffic {
        protocols.values.reduce(into: statistics.deadLetters, +=)
    }

    package var sample: TrafficSample {
        let protocols = trafficByProtocol
        return TrafficSample(
            traffic: total(protocols), protocols: protocols, churn: statistics.churn,
            virtualHosts: trafficByVirtualHost, at: now)
    }

    package func takeExchangeCounts() -> [ExchangeCounts] { statistics.exchanges.take() }

    func takeSample() {
        guard now - statistics.newerSample.at >= GatewayLoop.sampleInterval else { return }
        statistics.olderSample = statistics.newerSample
        statistics.newerSample = sample
    }

    /// The sample from five to ten seconds ago, for computing rates.
    package var earlierSample: TrafficSample {
        statistics.olderSample.at == .zero ? statistics.newerSample : statistics.olderSample
    }

    /// The traffic of this loop's current and former clients, by the bytes of their virtual host's name.
    package var trafficByVirtualHost: [Bytes: VirtualHostTraffic] {
        var hosts = statistics.endedByVirtualHost
        for channel in channels.values {
            hosts[Bytes(channel.access.vhost), default: .init()].messages += channel.traffic
        }
        for bytes in connectionBytes() where !bytes.vhost.isEmpty {
            hosts[Bytes(bytes.vhost), default: .init()].receivedBytes += bytes.received
            hosts[Bytes(bytes.vhost), default: .init()].sentBytes += bytes.sent
        }
        return hosts
    }

    package func count(_ traffic: MessageTraffic, of clientProtocol: ClientProtocol, in vhost: String) {
        statistics.endedTraffic[clientProtocol] += traffic
        recordEndedTraffic(in: vhost) { $0.messages += traffic }
    }

    /// Keeps the counts of a channel or connection that ends, unless its virtual host is gone.
    func recordEndedTraffic(in vhost: String, _ add: (inout VirtualHostTraffic) -> Void) {
        guard node.topology.virtualHost(vhost) != nil else { return }
        add(&statistics.endedByVirtualHost[Bytes(vhost), default: .init()])
    }
}
