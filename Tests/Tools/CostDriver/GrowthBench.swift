import AMQP
import Gateway
import Glibc
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Topology

/// One node with one event loop, its clients, and the measurement of one piece of work.
///
/// A turn is what the loop does between two polls of its sockets: one read from each client that has sent something,
/// the timers that are due, and the flush.
final class GrowthBench {
    /// The size of a slow consumer's messages. The node's backlog limit is 16 of them, as the default is of 1 MiB ones.
    static let slowBodySize = 16 << 10
    /// The node's memory limit. Nothing raises an alarm here, so the node has to stay below it by its budgets alone.
    static let memoryLimit: UInt64 = 256 << 20
    private static let turnLimit = 1_000_000

    private let cluster: CostCluster
    private let meter: TurnMeter
    private(set) var heap = HeapMeter()
    let node: CostNode
    private var clients: [GrowthClient] = []
    /// Clients whose sockets have something for the node.
    private var senders: [GrowthClient] = []
    /// What the next turn begins with.
    private var tasks: [() -> Void] = []
    private var lastTurn = Interval.zero
    /// The first thing that a client did not expect.
    var lastError: String?

    init(directory: String, meter: TurnMeter) throws {
        var configuration = BrokerConfiguration()
        configuration.backlogLimit = 16 * GrowthBench.slowBodySize
        var shard = ShardConfiguration()
        shard.fit(memoryLimit: GrowthBench.memoryLimit)
        cluster = try CostCluster(
            directory: directory, size: 1, configuration: configuration, shard: shard, meter: meter)
        self.meter = meter
        node = cluster[NodeID(1)]
    }

    /// Measures `work`, and whatever the node does in consequence during the next 100 ms.
    func measure(_ work: () throws -> Void) throws {
        try pass(.milliseconds(100))
        beginMeasurement()
        try work()
        try pass(.milliseconds(100))
        endMeasurement()
    }

    /// Disconnects all clients and empties all queues.
    /// - Returns: the bytes that the node holds a few seconds later, and the numbers of its queues and bindings.
    func drain() throws -> (bytes: Int, queues: Int, bindings: Int) {
        for client in clients.take() { client.disconnect() }
        let client = try connect(channels: 100)
        // Dead letters would refill a limited queue for a long time. Without it they are dropped.
        let limited = node.topology.queues.filter { $0.arguments["x-max-length"] != nil }
        try client.ask(limited.map { .queueDelete(QueueDelete(queue: $0.name)) })
        try pass(.seconds(1))
        let filled = node.topology.queues.filter { !(node.shard.queues.machine(of: $0.group)?.isEmpty ?? true) }
        try client.ask(filled.map { .queuePurge(QueuePurge(queue: $0.name)) })
        try pass(.seconds(5))
        return (heap.growth, node.topology.queues.count, node.topology.bindings(vhost: "/").count)
    }

    // `Tests/cost` tells callgrind the names of these two functions.
    @inline(never) private func beginMeasurement() { meter.reset() }
    @inline(never) private func endMeasurement() { fflush(nil) }

    // MARK: Turns

    /// Has the next turns read from a client's socket, until it is empty.
    func poll(_ client: GrowthClient) { senders.append(client) }

    /// Runs something on the loop at the beginning of its next turn.
    func execute(_ task: @escaping () -> Void) { tasks.append(task) }

    private func turn(after time: Interval) throws {
        lastTurn = try meter.turn {
            for task in tasks.take() { task() }
            for client in senders.take() where client.feed() { senders.append(client) }
            try cluster.step(after: max(time, lastTurn))
        }
        heap.noteTurn(lastTurn)
        if let lastError { throw CostFailure(lastError) }
    }

    /// Turns the loop until the condition holds.
    func run(_ what: String, until isMet: () throws -> Bool) throws {
        for _ in 0..<GrowthBench.turnLimit {
            if try isMet() { return }
            try turn(after: CostCluster.turn)
        }
        throw CostFailure("waited in vain for \(what)")
    }

    /// Lets time pass, in long steps while the node is idle.
    func pass(_ time: Interval) throws {
        let end = cluster.now + time
        while cluster.now < end { try turn(after: node.isIdle ? CostCluster.tick : CostCluster.turn) }
    }

    // MARK: Clients and state

    /// Opens a connection with channels numbered from 1.
    func connect(channels: UInt16 = 1) throws -> GrowthClient {
        let client = GrowthClient(self, channels: channels)
        clients.append(client)
        try client.awaitAnswers()
        return client
    }

    /// Proposes metadata changes at once, as an import of definitions does, and waits until all are applied.
    func propose(_ commands: [TopologyCommand]) throws {
        var applied = 0
        execute { [node] in for command in commands { node.propose(command) { _ in applied += 1 } } }
        try run("changes of the metadata") { applied == commands.count }
    }

    /// Returns the number of messages that are ready in a queue, or nil if there is no such queue.
    func ready(in queue: String) -> Int? {
        node.topology.queue(queue, vhost: "/").flatMap { node.shard.queues.monitor.status(of: $0.group)?.messagesReady }
    }

    /// Waits until a queue has this number of ready messages.
    func awaitReady(_ count: Int, in queue: String) throws {
        try run("\(count) messages in \(queue)") { ready(in: queue) == count }
    }

    /// Waits until the queues are deleted.
    func awaitDeletion(of queues: [String]) throws {
        for queue in queues { try run("the deletion of \(queue)") { ready(in: queue) == nil } }
    }
}
