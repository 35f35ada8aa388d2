import AMQP
import NIOCore
public import Primitives

extension AMQPChannel {
    /// The maximum body size in octets. A NIO buffer can hold twice as much.
    public static let maximumBodySize = 1 << 30

    /// Buffers a publish, which is written at the end of the event loop's tick or by `flush()`. The buffer is
    /// unbounded, so the caller must apply flow control: see ``unconfirmedCount`` and ``AMQPConnection/isWritable``.
    ///
    /// Nothing is sent unless the channel ``isOpen`` and the body has at most ``maximumBodySize`` octets.
    ///
    /// - Parameter properties: replaces the route's properties; the result of `BasicProperties.encoded()`.
    /// - Returns: the sequence number for `onConfirm`. It is 0 without confirms, if nothing is sent, and off the event
    ///   loop, where the body is copied and sent later.
    @discardableResult
    public func publish(_ route: PublishRoute, properties: Bytes? = nil, body: UnsafeRawBufferPointer) -> UInt64 {
        guard body.count <= Self.maximumBodySize else { return 0 }
        guard eventLoop.inEventLoop else {
            let copy = Bytes(copying: body)
            eventLoop.execute { _ = copy.withUnsafeBytes { self.publish(route, properties: properties, body: $0) } }
            return 0
        }
        if connection.output.readableBytes > Self.maximumBodySize / 2 { connection.flush() }
        guard isOpen else { return 0 }
        route.exchange.withUnsafeBytes { exchange in
            route.routingKey.withUnsafeBytes { routingKey in
                (properties ?? route.properties).withUnsafeBytes { properties in
                    let frames = PublishFrames(
                        channel: number, exchange: exchange, routingKey: routingKey, mandatory: route.mandatory,
                        properties: properties, body: body, frameMax: connection.frameMax)
                    connection.append(frames.byteCount) { frames.write(to: $0) }
                }
            }
        }
        return confirms?.next() ?? 0
    }

    /// Acknowledges a delivery, or all up to it. As with ``nack(_:multiple:requeue:)`` and ``reject(_:requeue:)``,
    /// nothing is sent for a delivery from a lost connection, because the server redelivers it.
    public func ack(_ deliveryTag: UInt64, multiple: Bool = false) {
        guard eventLoop.inEventLoop else { return eventLoop.execute { self.ack(deliveryTag, multiple: multiple) } }
        guard let tag = serverTag(of: deliveryTag) else { return }
        connection.append(AcknowledgementFrame.byteCount) {
            AcknowledgementFrame.writeAck(channel: number, deliveryTag: tag, multiple: multiple, to: $0)
        }
    }

    /// Negatively acknowledges a delivery, or all up to it.
    public func nack(_ deliveryTag: UInt64, multiple: Bool = false, requeue: Bool = true) {
        guard eventLoop.inEventLoop else {
            return eventLoop.execute { self.nack(deliveryTag, multiple: multiple, requeue: requeue) }
        }
        guard let tag = serverTag(of: deliveryTag) else { return }
        connection.append(AcknowledgementFrame.byteCount) {
            AcknowledgementFrame.writeNack(
                channel: number, deliveryTag: tag, multiple: multiple, requeue: requeue, to: $0)
        }
    }

    /// Rejects a delivery.
    public func reject(_ deliveryTag: UInt64, requeue: Bool) {
        guard eventLoop.inEventLoop else { return eventLoop.execute { self.reject(deliveryTag, requeue: requeue) } }
        guard let tag = serverTag(of: deliveryTag) else { return }
        connection.send(.basicReject(BasicReject(deliveryTag: tag, requeue: requeue)), channel: number)
    }

    /// Writes the connection's buffered output.
    public func flush() {
        if eventLoop.inEventLoop { connection.flush() } else { eventLoop.execute { self.connection.flush() } }
    }

    func settle(_ tag: UInt64, multiple: Bool, positive: Bool) throws(AMQPError) {
        // Move the array out of the channel first, because the callbacks may publish and re-enter.
        var runs = confirmRuns
        confirmRuns = []
        guard confirms?.settle(tag == 0 ? 0 : tag &+ confirmOffset, multiple: multiple, into: &runs) == true else {
            throw AMQPError(.preconditionFailed, "confirm of unknown publish \(tag)", scope: .connection)
        }
        for run in runs {
            onConfirm?(run, positive)
            guard !confirmWaiters.isEmpty else { continue }
            for sequence in run {
                confirmWaiters.removeValue(forKey: sequence)?(.success(positive))
            }
        }
        runs.removeAll(keepingCapacity: true)
        confirmRuns = runs
    }

    /// Publishes one message and waits for its confirm, or for the end of the connection. Tasks may call this
    /// concurrently.
    ///
    /// - Returns: true for `basic.ack`, false for `basic.nack`.
    /// - Throws: any `ClientError`; `invalid` without `confirmSelect` and for more than ``maximumBodySize`` octets;
    ///   `interrupted` when the queue may or may not have the message.
    public func publishConfirmed(_ route: PublishRoute, body: Bytes) async throws(ClientError) -> Bool {
        guard body.count <= Self.maximumBodySize else { throw .invalid("body of more than 1 GiB") }
        return try await perform { done in
            guard self.isOpen else { return done(.failure(self.ended ?? .closed)) }
            guard self.confirms != nil else {
                return done(.failure(.invalid("publisher confirms are not enabled on this channel")))
            }
            let sequence = body.withUnsafeBytes { self.publish(route, body: $0) }
            // The flush inside `publish` may have found that the connection is lost.
            guard sequence > 0 else { return done(.failure(self.ended ?? .interrupted(self.connection.endReason))) }
            self.confirmWaiters[sequence] = done
        }
    }
}

extension AMQPConnection {
    /// Reserves `count` octets of output once and lets `write` fill all of them.
    func append(_ count: Int, _ write: (UnsafeMutableRawPointer) -> Void) {
        output.writeWithUnsafeMutableBytes(minimumWritableBytes: count) { space in
            guard let base = space.baseAddress else { return 0 }
            write(base)
            return count
        }
        setNeedsFlush()
    }
}
