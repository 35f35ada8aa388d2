import AMQP
import ClientObserver
import Primitives

/// A connection that publishes with confirms to the queue `q`, or consumes from it.
struct ObservedClient {
    private var tap: ClientTap
    private var published: UInt64 = 0
    private var delivered: UInt64 = 0

    init(_ number: Int, _ ledger: MessageLedger) {
        tap = ClientTap(ledger: ledger, connection: number)
        _ = tap.read(ProtocolHeader.octets[...], from: .client, at: 0)
        send(ConfirmSelect(), from: .client)
    }

    mutating func send(
        _ method: some MethodPayload, from sender: ClientTap.Sender, body: String? = nil, id: String? = nil
    ) {
        var writer = ByteWriter()
        method.encodeFrame(channel: 1, into: &writer)
        var bytes = writer.withUnsafeBytes { Array($0) }
        func frame(_ type: UInt8, _ payload: [UInt8]) {
            bytes += [type, 0, 1, 0, 0, 0, UInt8(payload.count)] + payload + [0xCE]
        }
        if let body {
            let properties: [UInt8] = id.map { [0, 0x80, UInt8($0.utf8.count)] + $0.utf8 } ?? [0, 0]
            frame(2, [0, 60, 0, 0, 0, 0, 0, 0, 0, 0, 0, UInt8(body.utf8.count)] + properties)
            frame(3, Array(body.utf8))
        }
        _ = tap.read(bytes[...], from: sender, at: 1)
    }

    /// - Parameter answer: nil if the node sends neither a confirm nor a refusal.
    mutating func publish(_ body: String, id: String? = nil, answer: Bool? = true) {
        send(BasicPublish(exchange: "", routingKey: "q"), from: .client, body: body, id: id)
        published += 1
        if answer == true { send(BasicAck(deliveryTag: published), from: .node) }
        if answer == false { send(BasicNack(deliveryTag: published), from: .node) }
    }

    mutating func subscribe(noAck: Bool = false) {
        send(BasicConsume(queue: "q", consumerTag: "c", noAck: noAck, noWait: true), from: .client)
    }

    /// - Returns: the delivery tag.
    @discardableResult
    mutating func receive(_ body: String, again: Bool = false) -> UInt64 {
        delivered += 1
        send(
            BasicDeliver(consumerTag: "c", deliveryTag: delivered, redelivered: again, exchange: "", routingKey: "q"),
            from: .node, body: body)
        return delivered
    }

    mutating func send(_ method: some MethodPayload) { send(method, from: .client) }
    mutating func suffersFault() { tap.isDisturbed = true }
    mutating func loseNextPublishes() { tap.droppedSender = .client }
    mutating func end(wasKilledOnPurpose: Bool = false) { tap.end(wasKilledOnPurpose: wasKilledOnPurpose, at: 2) }
}
