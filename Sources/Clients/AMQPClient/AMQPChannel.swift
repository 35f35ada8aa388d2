public import AMQP
import NIOCore
import Primitives

/// One channel of a connection. Public methods may be called from anywhere. Variable properties belong to the
/// connection's event loop (see ``onLoop(_:)``), and every callback comes there.
public final class AMQPChannel: @unchecked Sendable {
    struct PendingCall {
        let method: Method
        let expected: MethodID
        /// `basic.get` has two answers.
        let alternative: MethodID?
        let deadline: NIODeadline
        let completion: (Result<Method, ClientError>, Message?) -> Void
    }

    final class Consumer {
        let tag: Bytes
        let request: BasicConsume
        /// The channel's when the consumer began.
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

    /// The connection it belongs to; recovery changes it.
    public internal(set) var connection: AMQPConnection
    /// Its number there.
    public internal(set) var number: UInt16

    let eventLoop: any EventLoop
    /// Who opens it again when its connection is lost, if anybody.
    let owner: RecoveringConnection?
    var calls = Ring<PendingCall>()
    var consumers: [Consumer] = []
    var consumersMade = 0
    var assembly = ContentAssembly()
    /// Nil until `confirmSelect`.
    var confirms: ConfirmWindow?
    var confirmRuns: [ClosedRange<UInt64>] = []
    var confirmWaiters: [UInt64: Completion<Bool>] = [:]
    /// Set once the channel is over.
    var ended: ClientError?
    var isClosing = false
    /// It waits for its owner's next connection.
    var isInterrupted = false
    var prefetch: UInt16 = 0
    var sharedPrefetch: UInt16 = 0
    /// Publishes and deliveries of the connections before this one.
    var confirmOffset: UInt64 = 0
    var deliveryOffset: UInt64 = 0
    var lastDeliveryTag: UInt64 = 0

    /// Confirms as runs of sequence numbers, each number once; true is `basic.ack`. False is `basic.nack` or, on a
    /// channel that recovers, a connection lost before the confirm.
    public var onConfirm: ((ClosedRange<UInt64>, Bool) -> Void)?
    /// Mandatory messages that could not be routed, with the server's reason.
    public var onReturn: ((BasicReturn, Message) -> Void)?
    /// Called once when the channel ends.
    public var onClose: ((ClientError) -> Void)?

    init(connection: AMQPConnection, number: UInt16, owner: RecoveringConnection?) {
        self.connection = connection
        self.number = number
        self.owner = owner
        eventLoop = connection.eventLoop
    }

    /// It can be used now: it has not ended and does not wait for a connection.
    public var isOpen: Bool { ended == nil && !isClosing && !isInterrupted }
    /// Publishes that await their confirm; 0 without `confirmSelect`.
    public var unconfirmedCount: Int { confirms?.outstanding ?? 0 }
    /// Confirms that repeated an earlier one: a server fault.
    public var repeatedConfirms: UInt64 { confirms?.repeated ?? 0 }

    /// Runs `body` on the event loop, where properties are read and callbacks are set.
    public func onLoop<R: Sendable>(_ body: @escaping @Sendable (AMQPChannel) -> R) async -> R {
        await eventLoop.value { body(self) }
    }

    /// Sends a method and waits, in order with the others, for one of its answers.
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

    /// The name of the oldest call if it is late.
    func overdue(at now: NIODeadline) -> String? {
        guard let first = calls.first, first.deadline <= now else { return nil }
        return first.method.name
    }

    /// A method of which only counts whether it succeeds; on the loop.
    package func call(_ method: Method, expecting expected: MethodID, then completion: @escaping Completion<Void>) {
        call(method, expecting: expected, or: nil) { result, _ in completion(result.map { _ in }) }
    }

    func call(_ method: Method, expecting expected: MethodID) async throws(ClientError) -> Method {
        try await perform { done in self.call(method, expecting: expected) { result, _ in done(result) } }
    }

    /// Starts work on the loop, once there is a connection, and waits for its completion.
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

    /// The channel is over: everybody who waits learns why.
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

    /// Closes the channel and waits for the answer. What it has not acknowledged goes back to the queues.
    ///
    /// - Throws: any `ClientError` if it ended otherwise first.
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
