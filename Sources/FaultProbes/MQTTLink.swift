import AMQPClient
import Bench
import MQTT
import NIOCore

/// A persistent QoS 2 session that moves to the next address when its connection fails. It lives on its event loop.
final class MQTTLink: ProbeLink, @unchecked Sendable {
    let client: MQTTClient
    private let addresses: [ClientSettings]
    private let retryDelay: TimeAmount
    private var attempts = 0
    private var isOpen = false

    private(set) var isClosed = false
    private(set) var losses = 0
    private(set) var lastError: String?
    var violation: String? { client.violation }
    let repeatedConfirms: UInt64 = 0

    /// Called when a connection has logged in.
    var onOpen: () -> Void = {}
    var onLoss: () -> Void = {}
    var onTick: (() -> Void)?

    init(
        clientID: String, addresses: [ClientSettings], prefetch: UInt16, retryMilliseconds: Int64,
        eventLoop: any EventLoop
    ) {
        client = MQTTClient(
            clientID: clientID, qos: .exactlyOnce, isPersistent: true, prefetch: prefetch, on: eventLoop)
        (self.addresses, retryDelay) = (addresses, .milliseconds(retryMilliseconds))
    }

    func start() {
        client.onClose = { [self] reason in
            lastError = reason
            if isOpen {
                (isOpen, losses) = (false, losses + 1)
                onLoss()
            }
            client.eventLoop.scheduleTask(in: retryDelay) { self.connect() }
        }
        connect()
        tick()
    }

    private func tick() {
        guard !isClosed, let onTick else { return }
        onTick()
        client.eventLoop.scheduleTask(in: ClientLink.tickInterval) { self.tick() }
    }

    private func connect() {
        guard !isClosed else { return }
        attempts += 1
        client.open(addresses[(attempts - 1) % addresses.count]) { [self] in
            isOpen = true
            onOpen()
        }
    }

    func drop(_ why: String) { client.end(why) }

    func close() {
        isClosed = true
        client.close()
    }
}
