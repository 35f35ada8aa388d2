import Primitives
import Replication
import Topology

/// Scenarios in which nodes lose contact with each other.
struct NetworkScenarios: SimulationComponent {
    /// The time within which a node must have replaced a connection whose packets are dropped.
    private static let detectionLimit = Interval.seconds(5)
    private static let failoverLimit = Interval.seconds(1)

    let script: Script
    var simulation: Simulation { script.simulation }

    /// Drops the connection that would carry a queue's votes, and kills the leader: some time later, and then at once.
    func dropConnection() throws {
        let queue = try ScriptedQueue(script)
        for delay in [Self.detectionLimit, .zero] {
            try script.settle()
            let (leader, others) = try script.roles(in: queue.group)
            let shard = try script.process(others[0]).shard(of: queue.group).number
            network.dropConnection(others[0], others[1], shard: shard)
            try script.sleep(delay)
            script.kill(leader)
            let limit = Self.failoverLimit + (delay == .zero ? Self.detectionLimit : .zero)
            try queue.publish(through: others[0], invariant: "bounded failover", within: limit)
            simulation.start(leader)
        }
    }

    /// Two nodes learn each other's subscriptions only through the MQTT store's leader, and one of them with a delay.
    func separateMQTTGateways() throws {
        try script.wait("MQTT messages flow") { simulation.coverage[.mqttDelivery] > 0 }
        let store = try script.unwrap(topology.groups.first(where: \.isMQTTStore), "MQTT store")
        let baseDelay = plan.latency + plan.jitter
        for slowIndex in 0...1 {
            let (leader, others) = try script.roles(in: store.group)
            script.cut(others[0], others[1])
            network.setSlowness(
                Interval.milliseconds(50).nanoseconds / baseDelay.nanoseconds, leader, others[slowIndex])
            try script.sleep(.seconds(1))
            let before = simulation.mqtt?.lastNewsTopic ?? 0
            try script.sleep(.seconds(1))
            simulation.mqtt?.checker.isOnePeerLinkCut = true
            try script.sleep(.seconds(3))
            simulation.mqtt?.checker.isOnePeerLinkCut = false
            simulation.coverage.add(.mqttAcrossCut, UInt64((simulation.mqtt?.lastNewsTopic ?? 0) - before))
            network.healAll()
        }
    }

    /// Retained messages reach the subscribers' node long before they reach the MQTT store's leader.
    func delayRetainedMessages() throws {
        try script.wait("MQTT messages flow") { simulation.coverage[.mqttDelivery] > 0 }
        let store = try script.unwrap(topology.groups.first(where: \.isMQTTStore), "MQTT store")
        let (leader, others) = try script.roles(in: store.group)
        simulation.mqtt?.move(publisherTo: others[0], subscriberTo: others[1])
        let baseDelay = plan.latency + plan.jitter
        network.setSlowness(Interval.milliseconds(50).nanoseconds / baseDelay.nanoseconds, others[0], leader)
        try script.sleep(.seconds(6))
        network.healAll()
    }

    /// Partitions a clean subscriber's node while the others acknowledge messages. The first time, the node returns
    /// before it disconnects its clients. The second time, the other nodes also restart, and forget what it has missed.
    func isolateMQTTSubscriber() throws {
        let workload = try script.unwrap(simulation.mqtt, "MQTT workload")
        for restartsOthers in [false, true] {
            try script.wait("a clean session has subscribed") { workload.steadyConnection != nil }
            let connection = try script.unwrap(workload.steadyConnection, "clean subscriber")
            let others = nodes.filter { $0 != connection.process.node }
            for other in others { script.cut(connection.process.node, other) }
            try script.sleep(.seconds(2))
            for other in restartsOthers ? others : [] {
                script.kill(other)
                simulation.start(other)
            }
            network.healAll()
            try script.settle()
            try script.sleep(.seconds(1))
            if !connection.socket.isConnected { simulation.coverage.add(.mqttGap) }
        }
        let node = try script.unwrap(workload.steadyConnection?.process.node, "clean subscriber")
        for other in nodes where other != node { script.cut(node, other) }
        try script.sleep(.seconds(4))
        for _ in 0..<10 {
            try script.require(
                !workload.hasAcceptedClient(on: node), invariant: "MQTT partitions",
                "\(node) serves MQTT clients without a majority")
            try script.sleep(.milliseconds(100))
        }
        network.healAll()
    }
}
