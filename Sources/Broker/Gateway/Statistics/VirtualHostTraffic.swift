package import Primitives
import Topology

package struct VirtualHostTraffic: Hashable, Sendable {
    package var messages = MessageTraffic()
    package var receivedBytes: UInt64 = 0
    package var sentBytes: UInt64 = 0

    package init() {}

    package static func += (sum: inout VirtualHostTraffic, more: VirtualHostTraffic) {
        sum.messages += more.messages
        sum.receivedBytes += more.receivedBytes
        sum.sentBytes += more.sentBytes
    }
}

extension GatewayLoop {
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
