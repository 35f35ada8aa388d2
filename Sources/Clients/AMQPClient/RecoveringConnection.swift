import AMQP
public import NIOCore
import NIOPosix
import Primitives

/// A connection with automatic recovery. After a loss, it tries the addresses in rotation until it is closed. It then
/// redeclares its exchanges, queues and bindings, and restores its channels.
public final class RecoveringConnection: @unchecked Sendable {
    /// A change of the connection's state, for logs and health checks.
    public enum Event: Hashable, Sendable {
        /// The connection is ready, at this address.
        case connected(ClientSettings)
        /// The connection was lost, or an attempt failed.
        case failed(ClientError)
        /// An exchange, queue or binding could not be declared again; recovery continues without it.
        case notRestored(CloseReason)
        /// The server blocks publishes for this reason; nil when it unblocks them. A new connection is not blocked.
        case blocked(String?)
    }

    private final class Waiter: @unchecked Sendable {
        var resume: ((ClientError?) -> Void)?
        var timeout: Scheduled<Void>?
        var isCancelled = false
    }

    /// How long a server may take to notice that the last connection is dead, and to free its exclusive queues.
    private static let exclusiveQueueTimeout = TimeAmount.seconds(30)

    /// The event loop on which the connection and its channels run.
    public let eventLoop: any EventLoop
    package private(set) var current: AMQPConnection?
    package private(set) var isClosed = false
    package var onEvent: (Event) -> Void = { _ in }
    var declarations = Declarations()

    private let addresses: [ClientSettings]
    private let retryDelayRange: ClosedRange<Int64>
    private var address = 0
    private var retryDelay: Int64
    private var failureCount = 0
    private var queueLockedSince: NIODeadline?
    private var retryTimer: Scheduled<Void>?
    private var isReady = false
    private var channels: [AMQPChannel] = []
    private var waiters = Ring<Waiter>()
    /// The completion of `connect`, which fails once every address has failed.
    private var connectCompletion: Completion<Void>?

    /// - Parameter addresses: at least one.
    package init(addresses: [ClientSettings], retryMilliseconds: ClosedRange<Int64>, eventLoop: any EventLoop) {
        self.addresses = addresses
        self.eventLoop = eventLoop
        retryDelayRange = retryMilliseconds
        retryDelay = retryMilliseconds.lowerBound
    }

    /// Connects to the first address that accepts the connection.
    ///
    /// - Parameters:
    ///   - retryMilliseconds: the pause between two attempts, at least 1; it doubles with each round that fails.
    ///   - eventLoop: by default, one of NIO's shared loops. It must run until ``close()`` has returned.
    ///   - onEvent: called on the event loop.
    /// - Throws: `invalid`; the last address's error when each has failed once.
    public static func connect(
        to addresses: [ClientSettings], retryMilliseconds: ClosedRange<Int64> = 10...2_000,
        on eventLoop: (any EventLoop)? = nil, onEvent: @escaping @Sendable (Event) -> Void = { _ in }
    ) async throws(ClientError) -> RecoveringConnection {
        guard !addresses.isEmpty else { throw .invalid("no address was given") }
        guard retryMilliseconds.lowerBound >= 1 else { throw .invalid("the retry interval must be at least 1 ms") }
        for address in addresses { try address.check() }
        let connection = RecoveringConnection(
            addresses: addresses, retryMilliseconds: retryMilliseconds,
            eventLoop: eventLoop ?? MultiThreadedEventLoopGroup.singleton.next())
        connection.onEvent = onEvent
        let result: Result<Void, ClientError> = await connection.eventLoop.outcome { done in
            connection.connectCompletion = done
            connection.start()
        }
        try result.get()
        return connection
    }

    /// Opens a channel that outlives lost connections. It ends when either side closes it.
    ///
    /// - Throws: any `ClientError`.
    public func openChannel() async throws(ClientError) -> AMQPChannel {
        try await whenReady { done in
            guard let current = self.current else { return done(.failure(.closed)) }
            current.openChannel(owner: self) { result in
                if case .success(let channel) = result { self.channels.append(channel) }
                done(result)
            }
        }
    }

    /// Closes the connection gracefully and stops recovering. Pending calls fail with `closed`.
    public func close() async {
        await withCheckedContinuation { continuation in eventLoop.execute { self.close { continuation.resume() } } }
    }

    package func close(_ completion: @escaping () -> Void) {
        isClosed = true
        retryTimer?.cancel()
        onEvent = { _ in }
        resumeAllWaiters(.closed)
        let finish = {
            for channel in self.channels { channel.end(.closed) }
            completion()
        }
        if let current { current.close(finish) } else { finish() }
    }

    // MARK: Connecting

    package func start() {
        guard !isClosed else { return }
        let connection = AMQPConnection(settings: addresses[address], eventLoop: eventLoop)
        current = connection
        connection.onClose = { if connection === self.current { self.drop($0) } }
        connection.onBlocked = { self.onEvent(.blocked($0)) }
        connection.open { result in
            switch result {
            case .success: self.declare(self.declarations.methods[...], on: connection)
            case .failure(let error): if connection === self.current { self.drop(error) }
            }
        }
    }

    /// Abandons the connection or the attempt, and schedules an attempt at the next address.
    package func drop(_ error: ClientError) {
        guard !isClosed else { return }
        let old = current
        current = nil
        isReady = false
        address = (address + 1) % addresses.count
        failureCount += 1
        if failureCount > addresses.count && address == 0 {
            retryDelay = retryDelay > retryDelayRange.upperBound / 2 ? retryDelayRange.upperBound : retryDelay * 2
        }
        retryTimer?.cancel()
        retryTimer = eventLoop.scheduleTask(in: .milliseconds(retryDelay)) { self.start() }
        onEvent(.failed(error))
        old?.end(error)
        if failureCount == addresses.count, let connectCompletion = connectCompletion.take() {
            close { connectCompletion(.failure(error)) }
        }
    }

    /// Repeats the declarations on a separate channel, because a refusal closes the channel.
    private func declare(_ methods: ArraySlice<Method>, on connection: AMQPConnection) {
        guard connection.isOpen else { return }
        guard !methods.isEmpty else { return reopenChannels(on: connection) }
        connection.openChannel { result in
            switch result {
            case .success(let channel): self.declare(methods, on: channel)
            case .failure(let error): if connection.isOpen { self.drop(error) }
            }
        }
    }

    private func declare(_ methods: ArraySlice<Method>, on channel: AMQPChannel) {
        guard let method = methods.first else { return channel.close { _ in self.declare([], on: channel.connection) } }
        channel.restore(method) { result in
            switch result {
            case .success: self.declare(methods.dropFirst(), on: channel)
            case .failure(.channelClosed(let reason)):
                if reason.code == ReplyCode.resourceLocked.rawValue {
                    let since = self.queueLockedSince ?? self.eventLoop.now
                    self.queueLockedSince = since
                    if self.eventLoop.now < since + Self.exclusiveQueueTimeout {
                        return self.drop(.channelClosed(reason))
                    }
                }
                self.onEvent(.notRestored(reason))
                self.declare(methods.dropFirst(), on: channel.connection)
            // The connection has ended, which its `onClose` handles.
            case .failure: break
            }
        }
    }

    private func reopenChannels(on connection: AMQPConnection) {
        var remainingCount = channels.count + 1
        let done = {
            remainingCount -= 1
            if remainingCount == 0 && connection.isOpen { self.becomeReady(at: connection.settings) }
        }
        for channel in channels { channel.reopen(on: connection, then: done) }
        done()
    }

    private func becomeReady(at address: ClientSettings) {
        isReady = true
        failureCount = 0
        queueLockedSince = nil
        retryDelay = retryDelayRange.lowerBound
        onEvent(.connected(address))
        connectCompletion.take()?(.success(()))
        resumeAllWaiters(nil)
    }

    // MARK: Calls from channels

    func forget(_ channel: AMQPChannel) { channels.removeAll { $0 === channel } }

    func consumerEnded(of queue: String) {
        guard !channels.contains(where: { $0.consumers.contains { $0.request.queue == queue } }) else { return }
        declarations.abandon(queue: queue)
    }

    /// Runs `start` on the event loop as soon as there is a connection, in the order of the calls.
    func whenReady<Value: Sendable>(
        _ start: @escaping @Sendable (@escaping Completion<Value>) -> Void
    ) async throws(ClientError) -> Value {
        let waiter = Waiter()
        let result: Result<Value, ClientError> = await withTaskCancellationHandler {
            await eventLoop.outcome { done in
                guard !self.isClosed else { return done(.failure(.closed)) }
                guard !self.isReady else { return start(done) }
                guard !waiter.isCancelled else { return done(.failure(.cancelled)) }
                waiter.resume = { if let error = $0 { done(.failure(error)) } else { start(done) } }
                self.waiters.append(waiter)
                guard let limit = self.addresses[self.address].replyTimeout else { return }
                waiter.timeout = self.eventLoop.scheduleTask(in: limit) {
                    self.resumeWaiter(waiter, .timedOut("a connection"))
                }
            }
        } onCancel: {
            eventLoop.execute {
                waiter.isCancelled = true
                self.resumeWaiter(waiter, .cancelled)
            }
        }
        return try result.get()
    }

    private func resumeWaiter(_ waiter: Waiter, _ error: ClientError?) {
        waiter.timeout.take()?.cancel()
        let resume = waiter.resume.take()
        while let first = waiters.first, first.resume == nil { waiters.popFirst() }
        resume?(error)
    }

    private func resumeAllWaiters(_ error: ClientError?) {
        while let waiter = waiters.first { resumeWaiter(waiter, error) }
    }
}
