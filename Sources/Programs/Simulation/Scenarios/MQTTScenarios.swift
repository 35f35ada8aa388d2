import AMQP
import MQTTStore
import Primitives
import QuorumQueue
import Topology

/// Scenarios in which the subscribers of MQTT publishers run out of space.
struct MQTTScenarios {
    static let abandonedInvariant = "abandoned MQTT sessions block nobody"
    static let sessionLength = 50

    let script: Script
    private var simulation: Simulation { script.simulation }

    /// Sessions outlast a day offline. Then one ends because it is full, and one because a follower has a disk alarm.
    func abandonSessions() throws {
        let model = try script.unwrap(simulation.mqtt?.model, "MQTT workload")
        func leave(_ name: String) throws {
            let device = try ScriptedMQTTClient(script, name, at: NodeID(1), isPersistent: true)
            try device.subscribe("devices/\(name)")
            device.leave()
            try script.wait("\(name) is offline") { model.session(name)?.connection == nil }
        }
        func publish(_ count: Int, to name: String) throws {
            let publisher = try ScriptedMQTTClient(script, "sensor", at: NodeID(2))
            publisher.publish(1...count, on: "devices/\(name)")
            try script.wait(
                "the messages for \(name) are stored", invariant: Self.abandonedInvariant, within: .seconds(5)
            ) {
                publisher.acknowledged.count == count
            }
            publisher.leave()
        }
        func require(_ sessions: [String]) throws {
            let found = ["full", "idle", "recent"].filter { model.session($0) != nil }
            try script.require(found == sessions, invariant: "MQTT session expiry", "the sessions are \(found)")
        }
        for (name, count) in [("full", Self.sessionLength), ("idle", 10)] {
            try leave(name)
            try publish(count, to: name)
        }
        for node in simulation.nodes { simulation.clocks.skew(node, to: WallClocks.slowness + 25 * 3_600_000) }
        // The nodes adopt the new time once they have heard each other's clocks.
        try script.sleep(.seconds(3))
        try leave("recent")
        try require(["full", "idle", "recent"])
        try publish(1, to: "full")
        try require(["idle", "recent"])
        let store = try script.unwrap(simulation.topology.groups.first(where: \.isMQTTStore), "MQTT store")
        let follower = try script.process(script.roles(in: store.group).others[0])
        follower.broker.resources.isDiskLow = true
        try script.wait("a disk alarm ends the session", invariant: Self.abandonedInvariant, within: .seconds(5)) {
            model.session("idle") == nil
        }
        follower.broker.resources.isDiskLow = false
        try require(["recent"])
        simulation.coverage.add(.mqttAbandoned)
        try script.settle()
    }

    /// A queue refuses a message of an MQTT 3 client, and has room again before the client's next ones.
    func publishToFullQueue() throws {
        let queue = TenantScript.queue("readings", ["x-max-length": 3, "x-overflow": "reject-publish"])
        let binding = TenantScript.binding(of: "readings", to: "amq.topic", key: "readings")
        let run = try TenantScript(script, declaring: [queue, binding])
        let node = simulation.nodes[Int(simulation.options.seed % 3)]
        let publisher = try ScriptedMQTTClient(script, "sensor", at: node, vhost: Tenant.vhost)
        publisher.publish(1...4, on: "readings")
        try script.wait("the queue is full") { publisher.acknowledged.count == 3 }
        try script.sleep(.seconds(1))
        let channel = try run.connect(to: NodeID(1)).openChannel()
        var received: [UInt64] = []
        channel.onMethod = { incoming in
            if case .basicDeliver = incoming.method, let stamp = MessageStamp(incoming.body) {
                received.append(stamp.message)
            }
        }
        try run.sendRequest(
            [.basicConsume(BasicConsume(queue: "readings", consumerTag: "c", noAck: true))], on: channel)
        try script.wait("the queue is empty") { received.count == 3 }
        publisher.publish(5...6, on: "readings")
        try script.wait("the client is disconnected") { !publisher.isConnected }
        let resumed = try ScriptedMQTTClient(script, "sensor", at: node, vhost: Tenant.vhost)
        for number in 1...6 where !publisher.acknowledged.contains(number) {
            resumed.publish(number...number, on: "readings")
            try script.wait("message \(number) is stored") { resumed.acknowledged.contains(number) }
        }
        try script.wait("all messages have arrived") { received.count == 6 }
        try script.require(received == Array(1...6), invariant: "MQTT order", "the queue delivered \(received)")
        simulation.coverage.add(.mqttRefused)
        resumed.leave()
        try run.end()
    }
}
