import MQTT
import Primitives

/// One connection of an MQTT 3.1.1 client that a scenario controls.
final class ScriptedMQTTClient {
    private let script: Script
    private let connection: SimulatedMQTTConnection
    private var isSubscribed = false
    /// The numbers of the acknowledged messages.
    private(set) var acknowledged: [Int] = []

    var isConnected: Bool { connection.socket.isConnected }

    /// Returns once the node has accepted the client.
    init(_ script: Script, _ clientID: String, at node: NodeID, vhost: String = "/", isPersistent: Bool = false) throws
    {
        self.script = script
        let socket = try script.unwrap(script.process(node).clients.openSocket(), "socket")
        connection = try script.unwrap(
            SimulatedMQTTConnection(socket, .v311, seed: script.simulation.options.seed), "MQTT connection")
        connection.onPacket = { [weak self] packet throws(MQTTError) in try self?.receive(packet) }
        var request = Connect(.v311, clientID: clientID)
        (request.user, request.password) = ("\(vhost):guest", Array("guest".utf8))
        request.cleanStart = !isPersistent
        send { [request] in $0.writeConnect(request) }
        try script.wait("\(clientID) is connected") { connection.isAccepted }
    }

    private func receive(_ packet: Packet) throws(MQTTError) {
        switch packet.type {
        case .connack: connection.isAccepted = try Connack(packet, .v311).code == 0
        case .suback: isSubscribed = true
        case .puback: acknowledged.append(Int(try Acknowledgement(packet, .v311).packetID))
        default: break
        }
    }

    private func send(_ write: @escaping (inout ByteWriter) -> Void) {
        connection.process.loop(after: .zero) { [connection] in connection.send(write) }
    }

    func subscribe(_ filter: String) throws {
        let subscription = MQTTSubscription(Bytes(filter), SubscriptionOptions(qos: .atLeastOnce))
        send { $0.writeSubscribe(.subscribe, 1, [subscription], .v311) }
        try script.wait("a client has subscribed to \(filter)") { isSubscribed }
    }

    /// Publishes at QoS 1. Each message has its number as its packet identifier and in its `MessageStamp`.
    func publish(_ numbers: ClosedRange<Int>, on topic: String) {
        send { writer in
            for number in numbers {
                var header = PublishHeader(qos: .atLeastOnce)
                header.packetID = UInt16(number)
                let stamp = MessageStamp(message: UInt64(number), publisher: 1, number: UInt64(number))
                let message = Bytes(topic).withUnsafeBytes { topic in
                    stamp.body(count: MessageStamp.size).withUnsafeBytes {
                        MQTTMessage(topic: topic, qos: .atLeastOnce, retain: false, payload: $0)
                    }
                }
                writer.writePublish(message, header, .v311)
            }
        }
    }

    func leave() { connection.giveUp(closes: true) }
}
