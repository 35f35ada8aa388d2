import AMQPClient
import Bench
import NIOCore

/// An AMQP 0-9-1 client that moves to the next address on any channel error. It lives on its event loop. Each
/// connection gets a new channel, because the ledgers track connections separately.
final class AMQPProbeClient: ProbeClient, @unchecked Sendable {
    static let tickInterval = TimeAmount.milliseconds(20)

    private let connection: RecoveringConnection
    /// The current channel. Events from any other channel are stale.
    private(set) var channel: AMQPChannel?

    private(set) var losses = 0
    private(set) var violation: String?
    private(set) var repeatedConfirms: UInt64 = 0
    private(set) var lastError: String?
    /// Whether the last connection ended because its queue does not exist.
    private(set) var lacksQueue = false

    var onOpen: (AMQPChannel) -> Void = { _ in }
    var onConnectionLoss: () -> Void = {}
    var onTick: (() -> Void)?

    var isClosed: Bool { connection.isClosed }
    var port: Int? { channel?.connection.settings.port }
    var server: ServerIdentity? { connection.current.map { ServerIdentity($0.serverProperties) } }

    init(addresses: [ClientSettings], retryMilliseconds delay: Int64, eventLoop: any EventLoop) {
        connection = RecoveringConnection(addresses: addresses, retryMilliseconds: delay...delay, eventLoop: eventLoop)
        connection.onEvent = {
            if case .connected = $0 { self.openChannel() }
            if case .failed(let error) = $0 { self.handleLoss(error) }
        }
    }

    /// - Parameter first: the index of the first address to try, modulo the number of addresses.
    convenience init(storm addresses: [ClientSettings], first: Int, name: String, eventLoop: any EventLoop) {
        let rotated = Self.rotated(addresses, first: first, name: name)
        self.init(addresses: rotated, retryMilliseconds: 50, eventLoop: eventLoop)
    }

    /// Returns the addresses of a storm's client in the order in which it tries them.
    static func rotated(_ addresses: [ClientSettings], first: Int, name: String) -> [ClientSettings] {
        addresses.indices.map {
            var settings = addresses[(first + $0) % addresses.count].named(name, connectTimeoutMilliseconds: 1_000)
            settings.heartbeat = 4
            return settings
        }
    }

    func start() {
        connection.start()
        tick()
    }

    private func tick() {
        guard !isClosed, let onTick else { return }
        onTick()
        connection.eventLoop.scheduleTask(in: Self.tickInterval) { self.tick() }
    }

    private func openChannel() {
        guard let current = connection.current else { return }
        current.openChannel { result in
            guard current.isOpen else { return }
            switch result {
            case .failure(let error): self.connection.drop(error)
            case .success(let channel):
                channel.onClose = { if channel === self.channel { self.connection.drop($0) } }
                self.channel = channel
                self.onOpen(channel)
            }
        }
    }

    /// Returns a completion that drops the connection on failure, and calls `next` if the channel is still current.
    func then<Value>(_ next: @escaping () -> Void = {}) -> Completion<Value> {
        { [channel] result in
            guard channel === self.channel else { return }
            if case .failure(let error) = result { self.connection.drop(error) } else { next() }
        }
    }

    /// Consumes until the current channel ends.
    func consume(
        _ queue: String, options: ConsumeOptions = ConsumeOptions(), prefetch: UInt16,
        deliver: @escaping (Delivery) -> Void, started: @escaping () -> Void = {}
    ) {
        guard let channel else { return }
        let subscribe = {
            channel.consume(
                queue, options: options, deliver: { if channel === self.channel { deliver($0) } },
                cancelled: { if channel === self.channel { self.connection.drop(.consumerCancelled) } },
                completion: self.then(started))
        }
        channel.qos(prefetchCount: prefetch, completion: then(subscribe))
    }

    func drop(_ why: String) {
        guard !isClosed else { return }
        connection.drop(.closed)
        lastError = why
    }

    /// Records a protocol violation by the broker and drops the connection.
    func fail(_ violation: String) {
        self.violation = self.violation ?? violation
        drop(violation)
    }

    private func handleLoss(_ error: ClientError) {
        if case .protocolViolation = error { violation = violation ?? "\(error)" }
        lastError = "\(error)"
        if case .channelClosed(let reason) = error { lacksQueue = reason.code == 404 } else { lacksQueue = false }
        guard let old = channel.take() else { return }
        repeatedConfirms += old.repeatedConfirms
        losses += 1
        onConnectionLoss()
    }

    func close() { close { _ in } }

    /// Closes the connection gracefully. `completion` receives whether a connection was open.
    func close(_ completion: @escaping (Bool) -> Void) {
        guard !isClosed else { return completion(false) }
        let wasOpen = connection.current?.isOpen ?? false
        repeatedConfirms += channel.take()?.repeatedConfirms ?? 0
        connection.close { completion(wasOpen) }
    }
}
