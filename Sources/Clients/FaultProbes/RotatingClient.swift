import AMQPClient
import NIOCore

/// The base class of stream and MQTT clients, which tries the addresses in turn. It lives on its event loop.
///
/// A subclass opens a connection in `connect(to:)`, and reports its state with `opened` and `ended`.
class RotatingClient: @unchecked Sendable {
    let eventLoop: any EventLoop
    private let addresses: [ClientSettings]
    private let retryDelay: TimeAmount
    private var attempts = 0
    private var isOpen = false

    var isClosed = false
    private(set) var losses = 0
    private(set) var lastError: String?
    /// Always 0, because both protocols may confirm a resent message again.
    let repeatedConfirms: UInt64 = 0

    var onConnectionLoss: () -> Void = {}
    var onTick: (() -> Void)?

    init(addresses: [ClientSettings], retryMilliseconds: Int64, eventLoop: any EventLoop) {
        self.addresses = addresses
        retryDelay = .milliseconds(retryMilliseconds)
        self.eventLoop = eventLoop
    }

    func connect(to address: ClientSettings) { preconditionFailure("a subclass must open the connection") }

    final func start() {
        connectToNext()
        tick()
    }

    final func opened() { isOpen = true }

    final func ended(_ reason: String) {
        lastError = reason
        if isOpen {
            isOpen = false
            losses += 1
            onConnectionLoss()
        }
        eventLoop.scheduleTask(in: retryDelay) { self.connectToNext() }
    }

    private func tick() {
        guard !isClosed, let onTick else { return }
        onTick()
        eventLoop.scheduleTask(in: AMQPProbeClient.tickInterval) { self.tick() }
    }

    private func connectToNext() {
        guard !isClosed else { return }
        attempts += 1
        connect(to: addresses[(attempts - 1) % addresses.count])
    }
}
