public import AMQP
import NIOCore
import Primitives

/// The options of a consumer.
public struct ConsumeOptions: Hashable, Sendable {
    /// The consumer tag; if it is empty, the client generates one.
    public var consumerTag: String
    /// Whether the server treats deliveries as acknowledged when it sends them.
    public var noAck: Bool
    /// Whether to demand that this is the queue's only consumer.
    public var exclusive: Bool
    /// Consumer arguments, such as `x-priority`.
    public var arguments: FieldTable

    /// Creates options, which are all off by default.
    public init(
        consumerTag: String = "", noAck: Bool = false, exclusive: Bool = false, arguments: FieldTable = FieldTable()
    ) {
        self.consumerTag = consumerTag
        self.noAck = noAck
        self.exclusive = exclusive
        self.arguments = arguments
    }
}

extension AMQPChannel {
    /// Starts a consumer whose messages are read with `for try await`. Call ``qos(prefetchCount:global:)`` first: only
    /// the prefetch count bounds the messages buffered in memory, and with `noAck` they are unbounded.
    ///
    /// - Throws: any `ClientError`.
    public func messages(
        from queue: String, options: ConsumeOptions = ConsumeOptions()
    ) async throws(ClientError) -> Messages {
        try check(queue: queue, options.consumerTag)
        let (stream, continuation) = AsyncStream.makeStream(of: Result<Message, ClientError>.self)
        let unread = UnreadMessages()
        let tag: String = try await perform { done in
            self.subscribe(queue, options, completion: done) {
                if !options.noAck { unread.add($0.deliveryTag) }
                continuation.yield(.success(Message($0)))
            } ended: { error in
                if error != .closed { continuation.yield(.failure(error)) }
                continuation.finish()
            }
        }
        continuation.onTermination = { termination in
            guard case .cancelled = termination else { return }
            self.eventLoop.execute {
                // Deliveries may arrive until the cancellation is answered.
                self.cancel(tag) { _ in
                    guard !options.noAck else { return }
                    for deliveryTag in unread.abandon() { self.nack(deliveryTag, requeue: true) }
                    self.flush()
                }
            }
        }
        return Messages(stream: stream, unread: unread)
    }

    /// Starts a consumer whose callbacks run on the event loop, without copying messages. Returns the consumer tag.
    ///
    /// - Parameters:
    ///   - deliver: receives each message in the read buffer. It may ack and publish, but must not block.
    ///   - cancelled: called if the server cancels the consumer, as when the queue is deleted.
    /// - Throws: any `ClientError`.
    public func consume(
        _ queue: String, options: ConsumeOptions = ConsumeOptions(),
        deliver: @escaping @Sendable (Delivery) -> Void, cancelled: @escaping @Sendable () -> Void = {}
    ) async throws(ClientError) -> String {
        try check(queue: queue, options.consumerTag)
        return try await perform {
            self.consume(queue, options: options, deliver: deliver, cancelled: cancelled, completion: $0)
        }
    }

    /// The callback variant of `consume`. Call it on the event loop, with names of at most 255 octets.
    package func consume(
        _ queue: String, options: ConsumeOptions = ConsumeOptions(), deliver: @escaping (Delivery) -> Void,
        cancelled: @escaping () -> Void = {}, completion: @escaping Completion<String>
    ) {
        subscribe(queue, options, completion: completion, deliver: deliver) {
            if $0 == .consumerCancelled { cancelled() }
        }
    }

    private func subscribe(
        _ queue: String, _ options: ConsumeOptions, completion: @escaping Completion<String>,
        deliver: @escaping (Delivery) -> Void, ended: @escaping (ClientError) -> Void
    ) {
        consumerTagCounter += 1
        let tag = options.consumerTag.isEmpty ? "ctag\(number).\(consumerTagCounter)" : options.consumerTag
        // The server would answer a duplicate tag by closing the whole connection.
        guard consumer(tag) == nil else { return completion(.failure(.invalid("the consumer tag is already in use"))) }
        let request = BasicConsume(
            queue: queue, consumerTag: tag, noAck: options.noAck, exclusive: options.exclusive,
            arguments: options.arguments)
        // Register the consumer first, because deliveries may follow the reply in the same read.
        let newConsumer = Consumer(request, deliver: deliver, ended: ended)
        consumers.append(newConsumer)
        call(.basicConsume(request), expecting: BasicConsumeOk.id) { result in
            newConsumer.prefetch = self.prefetch
            if case .failure = result { self.consumers.removeAll { $0 === newConsumer } }
            completion(result.map { tag })
        }
    }

    /// Cancels a consumer, which then gets no more deliveries. Its unacknowledged messages are not requeued.
    ///
    /// - Throws: any `ClientError`; the consumer is cancelled regardless.
    public func cancel(_ consumerTag: String) async throws(ClientError) {
        try checkNames(consumerTag)
        try await eventLoop.outcome { self.cancel(consumerTag, $0) }.get()
    }

    private func cancel(_ tag: String, _ completion: @escaping Completion<Void>) {
        let done: Completion<Void> = { result in
            if let consumer = self.consumer(tag) { self.remove(consumer, .closed) }
            completion(result)
        }
        guard !isInterrupted else { return done(.success(())) }
        call(.basicCancel(BasicCancel(consumerTag: tag)), expecting: BasicCancelOk.id, then: done)
    }

    func consumer(_ tag: String) -> Consumer? {
        let tagBytes = Bytes(tag)
        return consumers.first { $0.tag == tagBytes }
    }

    func remove(_ consumer: Consumer, _ reason: ClientError) {
        consumers.removeAll { $0 === consumer }
        owner?.consumerEnded(of: consumer.request.queue)
        consumer.ended(reason)
    }

    /// Fetches one message, or nil from an empty queue.
    ///
    /// - Throws: any `ClientError`.
    public func get(_ queue: String, noAck: Bool = false) async throws(ClientError) -> Message? {
        try check(queue: queue)
        return try await perform { self.get(queue, noAck: noAck, completion: $0) }
    }

    /// The callback variant of `get`. Call it on the event loop, with a valid name.
    package func get(_ queue: String, noAck: Bool, completion: @escaping Completion<Message?>) {
        let get = Method.basicGet(BasicGet(queue: queue, noAck: noAck))
        call(get, expecting: BasicGetOk.id, or: BasicGetEmpty.id) { result, message in
            completion(result.map { _ in message })
        }
    }

    /// Limits unacknowledged deliveries: of each new consumer, or with `global` of the channel. 0 is no limit.
    ///
    /// - Throws: any `ClientError`.
    public func qos(prefetchCount: UInt16, global: Bool = false) async throws(ClientError) {
        try await perform { self.qos(prefetchCount: prefetchCount, global: global, completion: $0) }
    }

    package func qos(prefetchCount: UInt16, global: Bool = false, completion: @escaping Completion<Void>) {
        call(.basicQos(BasicQos(prefetchCount: prefetchCount, global: global)), expecting: BasicQosOk.id) { result in
            if case .success = result {
                if global { self.sharedPrefetch = prefetchCount } else { self.prefetch = prefetchCount }
            }
            completion(result)
        }
    }

    /// Asks for the redelivery of everything unacknowledged.
    ///
    /// - Throws: any `ClientError`.
    public func recover(requeue: Bool = true) async throws(ClientError) {
        _ = try await call(.basicRecover(BasicRecover(requeue: requeue)), expecting: BasicRecoverOk.id)
    }

    /// Turns on publisher confirms; sequence numbers start at 1.
    ///
    /// - Throws: any `ClientError`.
    public func confirmSelect() async throws(ClientError) { try await perform { self.confirmSelect($0) } }

    package func confirmSelect(_ completion: @escaping Completion<Void>) {
        // The server numbers publishes from `confirm.select` on, so start counting before its reply.
        if isOpen && confirms == nil { confirms = ConfirmWindow() }
        call(.confirmSelect(ConfirmSelect()), expecting: ConfirmSelectOk.id, then: completion)
    }
}
