public import AMQP
import NIOCore
import Primitives

/// One channel of a connection. Public methods may be called from anywhere. Mutable properties must be used on the
/// connection's event loop (see ``onLoop(_:)``), and all callbacks run there.
public final class AMQPChannel: @unchecked Sendable {
    struct PendingCall {
        let method: Method
        let expected: MethodID
        /// A second possible reply, which only `basic.get` has.
        let alternative: MethodID?
        let deadline: NIODeadline
        let completion: (Result<Method, ClientError>, Message?) -> Void
    }

    final class Consumer {
        let tag: Bytes
        let request: BasicConsume
        /// The channel's prefetch count when the consumer started.
        var prefetch: UInt16 = 0
        let deliver: (Delivery) -> Void
        let ended: (ClientError) -> Void

        init(_ request: BasicConsume, deliver: @escaping (Delivery) -> Void, ended: @escaping (ClientError) -> Void) {
            tag = Bytes(request.consumerTag)
            self.request = request
            self.deliver = deliver
            self.ended = ended
        }
    }

    /// The channel's connection, which changes with each recovery.
    public internal(set) var connection: AMQPConnection
    /// The channel number on that connection.
    public internal(set) var number: UInt16

    let eventLoop: any EventLoop
    /// The recovering connection that reopens this channel after a loss, if any.
    let owner: RecoveringConnection?
    var calls = Ring<PendingCall>()
    var consumers: [Consumer] = []
    var consumerTagCounter = 0
    var assembly = ContentAssembly()
    /// Nil until `confirmSelect`.
    var confirms: ConfirmWindow?
    var confirmRuns: [ClosedRange<UInt64>] = []
    var confirmWaiters: [UInt64: Completion<Bool>] = [:]
    /// Why the channel ended; nil until then.
    var ended: ClientError?
    var isClosing = false
    /// Whether the channel waits for its owner's next connection.
    var isInterrupted = false
    var prefetch: UInt16 = 0
    var sharedPrefetch: UInt16 = 0
    /// The numbers of publishes and of deliveries on earlier connections.
    var confirmOffset: UInt64 = 0
    var deliveryOffset: UInt64 = 0
    var lastDeliveryTag: UInt64 = 0

    /// Called with ranges of confirmed sequence numbers, each number once. True means `basic.ack`. False means
    /// `basic.nack` or, on a recovering channel, that the connection was lost before the confirm.
    public var onConfirm: ((ClosedRange<UInt64>, Bool) -> Void)?
    /// Called with each mandatory message that could not be routed, and the server's reason.
    public var onReturn: ((BasicReturn, Message) -> Void)?
    /// Called once when the channel ends.
    public var onClose: ((ClientError) -> Void)?

    init(connection: AMQPConnection, number: UInt16, owner: RecoveringConnection?) {
        self.connection = connection
        self.number = number
        self.owner = owner
        eventLoop = connection.eventLoop
    }

    /// Whether the channel can be used now: it has not ended and does not wait for a connection.
    public var isOpen: Bool { ended == nil && !isClosing && !isInterrupted }
    /// Publishes that await their confirm; 0 without `confirmSelect`.
    public var unconfirmedCount: Int { confirms?.outstanding ?? 0 }
    /// The number of duplicate confirms, which are a bug of the server.
    public var repeatedConfirms: UInt64 { confirms?.repeated ?? 0 }

    /// Runs `body` on the event loop, where properties are read and callbacks are set.
    public func onLoop<R: Sendable>(_ body: @escaping @Sendable (AMQPChannel) -> R) async -> R {
        await eventLoop.value { body(self) }
    }

    /// Sends a request, and calls `completion` with its reply. Replies arrive in the order of the requests.
    func call(
        _ method: Method, expecting expected: MethodID, or alternative: MethodID? = nil,
        completion: @escaping (Result<Method, ClientError>, Message?) -> Void
    ) {
        eventLoop.assertInEventLoop()
        guard ended == nil && !isClosing else { return completion(.failure(ended ?? .closed), nil) }
        if case .closed(let error) = connection.state { return completion(.failure(error), nil) }
        let deadline = connection.settings.replyTimeout.map { eventLoop.now + $0 } ?? .distantFuture
        calls.append(
            PendingCall(
                method: method, expected: expected, alternative: alternative, deadline: deadline,
                completion: completion))
        connection.send(method, channel: number)
    }

    /// The name of the oldest pending request, if its deadline has passed.
    func overdue(at now: NIODeadline) -> String? {
        guard let first = calls.first, first.deadline <= now else { return nil }
        return first.method.name
    }

    /// Sends a request whose reply carries no data. Call it on the event loop.
    package func call(_ method: Method, expecting expected: MethodID, then completion: @escaping Completion<Void>) {
        call(method, expecting: expected, or: nil) { result, _ in completion(result.map { _ in }) }
    }

    func call(_ method: Method, expecting expected: MethodID) async throws(ClientError) -> Method {
        try await perform { done in self.call(method, expecting: expected) { result, _ in done(result) } }
    }

    /// Runs `start` on the event loop once there is a connection, and waits for its completion.
    func perform<Value: Sendable>(
        _ start: @escaping @Sendable (@escaping Completion<Value>) -> Void
    ) async throws(ClientError) -> Value {
        if let owner { return try await owner.whenReady(start) }
        return try await eventLoop.outcome(of: start).get()
    }

    func failWaiting(_ error: ClientError) {
        while let call = calls.popFirst() { call.completion(.failure(error), nil) }
        let waiters = confirmWaiters.sorted { $0.key < $1.key }
        confirmWaiters = [:]
        for waiter in waiters { waiter.value(.failure(error)) }
    }

    /// Ends the channel, and fails all pending calls and consumers with `error`.
    func end(_ error: ClientError) {
        guard ended == nil else { return }
        ended = error
        owner?.forget(self)
        failWaiting(error)
        onClose?(error)
        while let consumer = consumers.last { remove(consumer, error) }
        onConfirm = nil
        onReturn = nil
        onClose = nil
    }

    /// Closes the channel and waits for the reply. The server requeues its unacknowledged messages.
    ///
    /// - Throws: any `ClientError` if the channel has already ended for another reason.
    public func close() async throws(ClientError) {
        try await eventLoop.outcome { self.close($0) }.get()
    }

    package func close(_ completion: @escaping Completion<Void>) {
        if isInterrupted && ended == nil && !connection.isOpen {
            end(.closed)
            return completion(.success(()))
        }
        let close = ChannelClose(replyCode: 200, replyText: "bye", classID: 0, methodID: 0)
        call(.channelClose(close), expecting: ChannelCloseOk.id, then: completion)
        isClosing = true
    }
}
