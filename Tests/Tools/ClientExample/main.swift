// Publishes orders with confirms and consumes them, whichever node dies meanwhile.
//
// usage: client-example URL[,URL...] [COUNT [AUTHORITIES.pem]]
import AMQP
import AMQPClient
import Foundation
import Primitives

func say(_ line: String) { FileHandle.standardOutput.write(Data("\(line)\n".utf8)) }

func publish(_ count: Int, on channel: AMQPChannel) async throws {
    try await channel.confirmSelect()
    var properties = BasicProperties()
    properties.deliveryMode = 2
    let route = try PublishRoute(exchange: "shop", routingKey: "order", properties: properties)
    var confirmed = 0
    while confirmed < count {
        do {
            if try await channel.publishConfirmed(route, body: Bytes("order \(confirmed)")) { confirmed += 1 }
        } catch .interrupted {
            // The queue may or may not have it: sending it again risks a duplicate, not a loss.
        }
    }
}

func consume(_ count: Int, on channel: AMQPChannel) async throws {
    try await channel.qos(prefetchCount: 100)
    var orders: Set<String> = []
    for try await message in try await channel.messages(from: "orders") {
        let order = String(decoding: message.body)
        if orders.insert(order).inserted { say(order) }
        channel.ack(message.deliveryTag)
        if orders.count >= count { break }
    }
}

let arguments = Array(CommandLine.arguments.dropFirst())
let count = max(1, arguments.dropFirst().first.flatMap { Int($0) } ?? 10)
do {
    let tls = try arguments.dropFirst(2).first.map { try ClientTLS(authorities: $0) }
    let addresses = try ClientSettings.list(urls: arguments.first ?? "", tls: tls)
    let connection = try await RecoveringConnection.connect(to: addresses) { event in
        if case .connected(let address) = event { say("connected to \(address)") }
    }
    let channel = try await connection.openChannel()
    try await channel.declareExchange("shop", type: "direct")
    try await channel.declareQueue("orders", arguments: ["x-queue-type": "quorum"])
    try await channel.bindQueue("orders", exchange: "shop", routingKey: "order")

    async let published: Void = publish(count, on: connection.openChannel())
    async let consumed: Void = consume(count, on: channel)
    _ = try await (published, consumed)
    await connection.close()
    say("done")
} catch {
    say("failed: \(error)")
    exit(1)
}
