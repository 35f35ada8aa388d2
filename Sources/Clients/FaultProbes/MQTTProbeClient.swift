import AMQPClient
import Bench
import MQTT
import NIOCore

/// A persistent QoS 2 session that moves to the next address when its connection fails. It lives on its event loop.
final class MQTTProbeClient: RotatingClient, ProbeClient, @unchecked Sendable {
    let client: MQTTClient
    var violation: String? { client.violation }

    /// Called when a connection has logged in.
    var onOpen: () -> Void = {}

    init(
        clientID: String, addresses: [ClientSettings], prefetch: UInt16, retryMilliseconds: Int64,
        eventLoop: any EventLoop
    ) {
        client = MQTTClient(
            clientID: clientID, qos: .exactlyOnce, isPersistent: true, prefetch: prefetch, on: eventLoop)
        super.init(addresses: addresses, retryMilliseconds: retryMilliseconds, eventLoop: eventLoop)
    }

    override func connect(to address: ClientSettings) {
        client.onClose = ended
        client.open(address) { [self] in
            opened()
            onOpen()
        }
    }

    func drop(_ why: String) { client.end(why) }

    func close() {
        isClosed = true
        client.disconnect()
    }
}
