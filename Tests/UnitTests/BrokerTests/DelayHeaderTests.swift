import AMQP
import Primitives
import QuorumQueue
import Testing

@Suite struct DelayHeaderTests {
    /// Publishes a message with the header, and returns how many messages are ready at once.
    private func readyCount(afterDelay delay: FieldValue) -> Int {
        let cluster = TestCluster()
        let client = TestClient.open(cluster)
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        client.send(.confirmSelect(ConfirmSelect()))
        var properties = BasicProperties()
        properties.headers = ["x-delay": delay]
        client.publish("job", key: "q", properties: properties)
        #expect(client.read().last == "ack 1")
        return Int(cluster.queue("q")?.machine.messagesReady ?? 0)
    }

    @Test(arguments: [
        FieldValue.int32(60_000), .uint8(200), .string("60000"), .string("+60000"), .string("60000.5"),
        .bytes(Bytes("60000")), .float(60_000), .double(60_000.5), .double(1e300), .int64(.max),
        .decimal(scale: 2, value: 6_000_000), .string("99999999999999999999999"),
    ])
    func positiveNumberOfAnyTypeDelaysTheMessage(_ delay: FieldValue) { #expect(readyCount(afterDelay: delay) == 0) }

    @Test(arguments: [
        FieldValue.int32(-5), .string("-60000"), .string(""), .string("soon"), .string("inf"), .string("0x10"),
        .double(.nan), .double(.infinity), .double(-1e300), .double(0.5), .decimal(scale: 255, value: .max),
        .bool(true), .void,
    ])
    func otherValuesAreAcceptedAndDoNotDelay(_ delay: FieldValue) { #expect(readyCount(afterDelay: delay) == 1) }
}
