import AMQP
import Primitives
import QuorumQueue
import Topology

/// The steps of a scenario that uses the `Tenant`. Its queues have no model, so they can hold thousands of messages.
final class TenantScript {
    let script: Script
    let tenant: Tenant
    private var connections: [SimulatedConnection] = []
    /// Retained, because the connections refer to them after a crash too.
    private var processes: [SimulatedProcess] = []
    private var messageCount: UInt64 = 0

    /// Declares everything through a node, which then leads the queues.
    init(_ script: Script, declaring declarations: [Method], through node: NodeID = NodeID(1)) throws {
        self.script = script
        tenant = try script.unwrap(script.simulation.applications?.tenant, "tenant")
        try script.wait("the virtual host has its queues") { [tenant] in
            if !tenant.isDeclared { tenant.declare(declarations, through: try script.process(node)) }
            return tenant.isDeclared
        }
        try script.settle()
    }

    static func queue(_ name: String, _ arguments: FieldTable = [:]) -> Method {
        .queueDeclare(QueueDeclare(queue: name, durable: true, arguments: arguments))
    }

    static func binding(of queue: String, to exchange: String, key: String = "") -> Method {
        .queueBind(QueueBind(queue: queue, exchange: exchange, routingKey: key))
    }

    func machine(_ queue: String) throws -> QueueMachine { try script.unwrap(tenant.machine(of: queue), queue) }
    func count(_ queue: String) throws -> Int { try machine(queue).reportedReadyCount }

    func connect(to node: NodeID) throws -> SimulatedConnection {
        let process = try script.process(node)
        processes.append(process)
        var connection: SimulatedConnection?
        try script.wait("a client connects to \(node)") {
            connection = tenant.connect(to: process)
            return connection != nil
        }
        connections.append(try script.unwrap(connection, "connection"))
        return connections[connections.count - 1]
    }

    func sendRequest(_ requests: [Method], on channel: SimulatedChannel) throws {
        var answers = 0
        for request in requests { channel.sendRequest(request) { _ in answers += 1 } }
        try script.wait("\(requests.count) requests are answered") { answers == requests.count }
    }

    func send(
        to exchange: String, key: String, size: Int = MessageStamp.size, headers: FieldTable? = nil,
        on channel: SimulatedChannel
    ) {
        messageCount += 1
        var properties = BasicProperties()
        properties.headers = headers
        MessageStamp(message: messageCount, publisher: 1, number: messageCount).body(count: size).withUnsafeBytes {
            channel.publish(BasicPublish(exchange: exchange, routingKey: key), properties, $0)
        }
    }

    /// Calls `publish` for each message, and requires that all are confirmed in time.
    func publish(
        _ count: Int, through node: NodeID, invariant: String = "liveness", within limit: Interval = .seconds(30),
        _ publish: (Int, SimulatedChannel) -> Void
    ) throws {
        let channel = try connect(to: node).openChannel()
        var confirmed: Set<UInt64> = []
        channel.onMethod = { incoming in
            guard case .basicAck(let ack) = incoming.method else { return }
            confirmed.formUnion((ack.multiple ? 1 : ack.deliveryTag)...ack.deliveryTag)
        }
        try sendRequest([.confirmSelect(ConfirmSelect())], on: channel)
        for number in 0..<count { publish(number, channel) }
        try script.wait("\(count) messages are confirmed", invariant: invariant, within: limit) {
            confirmed.count == count
        }
    }

    func end() throws {
        for connection in connections where connection.process.isAlive { connection.leave() }
        try script.settle()
        _ = try script.process(NodeID(1)).propose(.deleteVirtualHost(Tenant.vhost))
        try script.wait("the virtual host is deleted") { tenant.topology.virtualHost(Tenant.vhost) == nil }
    }
}
