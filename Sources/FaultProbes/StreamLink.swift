import AMQPClient
import Bench
import NIOCore

/// A stream protocol connection that moves to the next address when it fails. It lives on its event loop.
final class StreamLink: ProbeLink, @unchecked Sendable {
    private let addresses: [ClientSettings]
    private let retryDelay: TimeAmount
    private let eventLoop: any EventLoop
    private var client: StreamClient?
    private var attempts = 0

    private(set) var isClosed = false
    private(set) var losses = 0
    private(set) var lastError: String?
    private(set) var violation: String?
    /// The stream protocol confirms a resent publishing ID again.
    let repeatedConfirms: UInt64 = 0

    /// Called when a connection has logged in.
    var onOpen: (StreamClient) -> Void = { _ in }
    var onLoss: () -> Void = {}
    var onTick: (() -> Void)?

    init(addresses: [ClientSettings], retryMilliseconds: Int64, eventLoop: any EventLoop) {
        self.addresses = addresses
        self.eventLoop = eventLoop
        retryDelay = .milliseconds(retryMilliseconds)
    }

    func start() {
        connect()
        tick()
    }

    private func tick() {
        guard !isClosed, let onTick else { return }
        onTick()
        eventLoop.scheduleTask(in: ClientLink.tickInterval) { self.tick() }
    }

    private func connect() {
        guard !isClosed else { return }
        let client = StreamClient(settings: addresses[attempts % addresses.count], on: eventLoop)
        self.client = client
        attempts += 1
        var wasOpen = false
        client.onClose = { reason in
            self.lastError = reason
            self.violation = self.violation ?? client.violation
            if wasOpen {
                self.losses += 1
                self.onLoss()
            }
            self.eventLoop.scheduleTask(in: self.retryDelay) { self.connect() }
        }
        client.open {
            wasOpen = true
            self.onOpen(client)
        }
    }

    func drop(_ why: String) { client?.end(why) }

    func close() {
        isClosed = true
        client?.onClose = nil
        client.take()?.end("the client closed the connection")
    }
}
