import AMQP
import AMQPClient
import NIOCore
import Primitives

/// An AMQP 0-9-1 connection with one channel, whose end is that of the connection.
final class AMQPLoadConnection: ConnectionEvents, LoadConnection, @unchecked Sendable {
    private(set) var channel: AMQPChannel?
    private var connection: AMQPConnection?
    private var routes: [PublishRoute] = []
    /// A copy, because asking the socket for each message would cost a tenth of a publisher's time.
    private var isSocketWritable = true
    private var consumerTags: [String] = []

    override var repeatedConfirms: UInt64 { channel?.repeatedConfirms ?? 0 }

    func open(_ address: ClientSettings) async throws {
        let connection = try await AMQPConnection.connect(address, on: eventLoop)
        await connection.onLoop { [self] in
            self.connection = $0
            $0.onWritabilityChanged = {
                self.isSocketWritable = $0
                if $0 { self.onWritable?() }
            }
            $0.onBlocked = { self.onBlocked?($0) }
        }
        let channel = try await connection.openChannel()
        await channel.onLoop { [self] in
            self.channel = $0
            $0.onConfirm = { self.onConfirms?($0, $1) }
            $0.onReturn = { self.onReturn?($1.body) }
            $0.onClose = { error in
                if case .protocolViolation = error { self.violation = "\(error)" }
                if case .channelClosed(let reason) = error { self.refusalCode = reason.code }
                self.end("\(error)")
            }
        }
    }

    func prepare(_ destinations: Destinations) async throws {
        var properties = BasicProperties()
        properties.deliveryMode = destinations.isPersistent ? 2 : 1
        routes =
            try destinations.routes
            ?? destinations.queues.map {
                try PublishRoute(routingKey: $0, mandatory: destinations.isMandatory, properties: properties)
            }
        if destinations.hasConfirms { try await channel?.confirmSelect() }
    }

    func subscribe(_ subscriptions: Subscriptions) async throws {
        guard let channel else { return }
        let (options, isStream) = (subscriptions.options, subscriptions.offsets != nil)
        if !options.noAck { try await channel.qos(prefetchCount: options.prefetch) }
        for (index, queue) in subscriptions.queues.enumerated() {
            guard !options.usesGet else {
                eventLoop.execute { self.fetch(from: queue, as: index, noAck: options.noAck) }
                continue
            }
            var request = ConsumeOptions(consumerTag: "\(index)", noAck: options.noAck)
            if let offsets = subscriptions.offsets {
                request.arguments["x-stream-offset"] = offsets[index].map { .int64(Int64(clamping: $0)) } ?? "first"
            }
            consumerTags.append(request.consumerTag)
            _ = try await channel.consume(queue, options: request) { [self] in
                onMessage?(
                    Arrival(
                        body: $0.body, subscription: index, tag: $0.deliveryTag, redelivered: $0.redelivered,
                        offset: isStream ? $0.streamOffset : nil, properties: $0.properties))
            } cancelled: { [self] in
                refusalCode = ReplyCode.notFound.rawValue
                end("the server cancelled the consumer of \(queue)")
            }
        }
    }

    /// Returns once the last delivery has arrived.
    func unsubscribe() async throws { for tag in consumerTags { try await channel?.cancel(tag) } }

    private func fetch(from queue: String, as index: Int, noAck: Bool) {
        channel?.get(queue, noAck: noAck) { [self] result in
            guard case .success(let message?) = result else { return }
            message.body.withUnsafeBytes {
                onMessage?(
                    Arrival(body: $0, subscription: index, tag: message.deliveryTag, redelivered: message.redelivered))
            }
            fetch(from: queue, as: index, noAck: noAck)
        }
    }

    func isWritable(route: Int) -> Bool { isSocketWritable }

    func publish(_ body: UnsafeRawBufferPointer, route: Int, confirm: UInt64?) {
        routes.withUnsafeBufferPointer { _ = channel?.publish($0[route], body: body) }
    }

    func acknowledge(_ first: UInt64, through last: UInt64) { channel?.ack(last, multiple: first < last) }

    func flush() { connection?.flush() }

    func end(_ reason: String) {
        let connection = connection.take()
        onClose.take()?(reason)
        connection?.abort()
    }

    func close() async -> Bool {
        guard let connection = try? await eventLoop.submit({ self.connection }).get() else { return false }
        let deadline = NIODeadline.now() + .seconds(3)
        let timer = eventLoop.scheduleTask(deadline: deadline) { connection.abort() }
        await connection.close()
        timer.cancel()
        return .now() < deadline
    }
}

extension Delivery {
    /// The header `x-stream-offset`; nil if it is missing, negative or not a 64-bit integer.
    fileprivate var streamOffset: UInt64? {
        guard let scan = try? PropertyScan(properties), let base = properties.baseAddress else { return nil }
        var offset: UInt64?
        try? scan.forEachHeader(in: properties) { name, value in
            guard value.byteCount == 9, name.elementsEqual("x-stream-offset".utf8), let start = name.baseAddress else {
                return
            }
            // The value follows the name. It is read in place, because decoding it would allocate.
            let type = start - base + name.count
            guard properties[type] == UInt8(ascii: "l") else { return }
            offset = UInt64(
                exactly: Int64(bigEndian: properties.loadUnaligned(fromByteOffset: type + 1, as: Int64.self)))
        }
        return offset
    }
}
