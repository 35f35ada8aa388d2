import AMQP
import Gateway
import Primitives
import QuorumQueue
import Topology

/// A queue that only a scenario uses. The other clients drain it in the final phase.
struct ScriptedQueue {
    static let name = "scripted"
    static let messageSize = 1_024

    private let script: Script
    let record: QueueRecord
    var group: GroupID { record.group }

    /// Declares the queue. The first member is its preferred leader.
    init(
        _ script: Script, members: [NodeID] = [NodeID(1), NodeID(2), NodeID(3)], name: String = name,
        arguments: [(String, TopologyValue)] = []
    ) throws {
        let placement = QueuePlacement.quorum(members: members.sorted(), preferredLeader: members[0])
        try self.init(script, placement, through: members[0], name: name, arguments: arguments)
    }

    /// Declares the queue with the three members that a client of `node` would get.
    init(_ script: Script, placedBy node: NodeID) throws {
        let placement = try script.process(node).broker.anyLoop().gateway.declarer.placeQuorumQueue(
            size: 3, isBalanced: false)
        try self.init(script, placement, through: node, name: Self.name)
    }

    private init(
        _ script: Script, _ placement: QueuePlacement, through node: NodeID, name: String,
        arguments: [(String, TopologyValue)] = []
    ) throws {
        self.script = script
        let simulation = script.simulation
        let declaration = QueueDeclaration(
            vhost: "/", name: name, durable: true, autoDelete: false,
            arguments: TopologyArguments([("x-delivery-limit", .int(-1))] + arguments), placement: placement)
        _ = try script.process(node).propose(.declareQueue(declaration))
        try script.wait("all nodes know the queue") {
            simulation.processes.allSatisfy { $0.broker.oldestTopology.queue(name) != nil }
        }
        record = try script.unwrap(simulation.topology.queue(name), "queue")
    }

    /// Requires that a client of `node` gets its messages confirmed in time.
    func publish(
        _ count: Int = 1, through node: NodeID, invariant: String = "liveness", within limit: Interval = .seconds(10)
    ) throws {
        try withChannel(node, "a client of \(node) gets confirms", invariant: invariant, within: limit) {
            channel, done in
            var unconfirmed = count
            let send = publisher(on: channel) {
                unconfirmed -= $0
                if unconfirmed == 0 { done() }
            }
            for _ in 0..<count { send(ScriptedQueue.messageSize) }
        }
    }

    /// Publishes without waiting for the confirms.
    func send(_ count: Int, through node: NodeID) throws {
        let process = try script.process(node)
        process.loop(after: .zero) { [unowned process] in
            guard let send = process.clients.openChannel().map({ publisher(on: $0) { _ in } }) else { return }
            for _ in 0..<count { send(ScriptedQueue.messageSize) }
        }
    }

    /// Returns a function that publishes a message of some size.
    ///
    /// - Parameter onConfirm: gets the number of messages that a confirm covers.
    func publisher(on channel: SimulatedChannel, onConfirm: @escaping (Int) -> Void) -> (Int) -> Void {
        let checker = script.simulation.queueChecker
        let client = SimulatedAMQPClient(channel)
        client.onEvent = { event in
            guard case .answered(let messages, true) = event else { return }
            for message in messages { checker.confirmed(message) }
            onConfirm(messages.count)
        }
        let publisher = checker.newPublisher(of: group)
        return { size in
            let stamp = checker.newMessage(publisher, PublishOptions())
            var message = OutgoingMessage(stamp, exchange: "", routingKey: record.name)
            message.size = size
            client.publish(message)
        }
    }

    func fill(bytes: Int, through node: NodeID) throws {
        for _ in 0..<bytes / ScriptedQueue.messageSize / 4 { try publish(4, through: node) }
    }

    func purge(through node: NodeID) throws {
        try withChannel(node, "the queue is purged", invariant: "liveness", within: .seconds(10)) { channel, done in
            channel.sendRequest(.queuePurge(QueuePurge(queue: record.name))) { _ in done() }
        }
    }

    /// Runs `body` with a new channel as soon as the node serves clients, and waits until it reports that it is done.
    private func withChannel(
        _ node: NodeID, _ goal: String, invariant: String, within limit: Interval,
        _ body: @escaping (SimulatedChannel, _ done: @escaping () -> Void) -> Void
    ) throws {
        var hasBegun = false
        var isDone = false
        try script.wait(goal, invariant: invariant, within: limit) {
            guard !hasBegun, let process = script.simulation.process(node) else { return isDone }
            process.loop(after: .zero) { [unowned process] in
                guard !hasBegun, let channel = process.clients.openChannel() else { return }
                hasBegun = true
                body(channel) {
                    isDone = true
                    channel.close {}
                }
            }
            return false
        }
    }
}
