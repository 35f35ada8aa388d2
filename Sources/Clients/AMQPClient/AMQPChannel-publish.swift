import AMQP
import NIOCore
public import Primitives

extension AMQPChannel {
    /// Octets of a body, at most. Twice as many still fit into a buffer of NIO's.
    public static let maximumBodySize = 1 << 30

    /// Appends a publish to the connection's output, which leaves with the tick or with `flush()`. Nothing bounds that
    /// output but the caller: see ``unconfirmedCount`` and ``AMQPConnection/isWritable``.
    ///
    /// Nothing is sent unless the channel ``isOpen`` and the body has at most ``maximumBodySize`` octets.
    ///
    /// - Parameter properties: flags and list in place of the route's, as `BasicProperties.encoded()` makes them.
    /// - Returns: its sequence number for `onConfirm`; 0 without confirms, when nothing is sent, and off the event
    ///   loop, from where the body is copied and sent later.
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
    /// nothing is sent for one that came on a connection that is lost: the server delivers it again.
    public func ack(_ deliveryTag: UInt64, multiple: Bool = false) {
        guard eventLoop.inEventLoop else { return eventLoop.execute { self.ack(deliveryTag, multiple: multiple) } }
        guard let tag = serverTag(of: deliveryTag) else { return }
        connection.append(AcknowledgementFrame.byteCount) {
            AcknowledgementFrame.writeAck(channel: number, deliveryTag: tag, multiple: multiple, to: $0)
        }
    }

    /// Gives a delivery back, or all up to it.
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

    /// Writes what has gathered on the connection.
    public func flush() {
        if eventLoop.inEventLoop { connection.flush() } else { eventLoop.execute { self.connection.flush() } }
    }

    func settle(_ tag: UInt64, multiple: Bool, positive: Bool) throws(AMQPError) {
        // The runs leave the channel before the callbacks, which may publish.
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

    /// Publishes one message and waits for its confirm, for as long as the connection holds. Many tasks may do so at a
    /// time.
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
            // Making room for it may have shown that the connection is lost.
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
