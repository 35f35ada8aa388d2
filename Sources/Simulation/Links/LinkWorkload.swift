import AMQP
import Gateway
import Links
import Primitives
import Replication
import Topology

/// A shovel of the simulation, with its queues.
struct LinkRoute {
    /// Where the shovel reaches an end. The raw value begins the host names that `SimulatedDialer` knows.
    enum End: String { case local, node, foreign }

    static let all = [
        LinkRoute(name: "shovel-local", from: .local, to: .local),
        LinkRoute(name: "shovel-push", from: .local, to: .node),
        LinkRoute(name: "shovel-fanout", from: .node, to: .node, fansOut: true),
        LinkRoute(name: "shovel-foreign", from: .foreign, to: .local),
    ]

    var name: String
    var from: End
    var to: End
    /// Whether the target is an exchange with two queues.
    var fansOut = false

    var source: String { "\(name)-source" }
    var targets: [String] { fansOut ? ["\(name)-target", "\(name)-second"] : ["\(name)-target"] }
    /// Whether each message must arrive exactly once and in order.
    var isExact: Bool { from != .foreign }
}

/// The shovels of a run with `SimulationOptions.hasShovels`: their definitions, the clients of their queues, the
/// faults of their connections, and an operator who pauses and restarts them.
final class LinkWorkload {
    private unowned let simulation: Simulation
    let checker: LinkChecker
    var sockets: [SimulatedLinkSocket] = []
    private var random: SeededRandom
    private let prefetch: Int64
    /// The length at which the first target queue of each shovel refuses messages.
    private let targetLength: Int64
    /// One publisher or consumer for each queue, by its name.
    private var channels: [String: SimulatedChannel] = [:]
    private var lastMessage: UInt64 = 10

    init(_ simulation: Simulation) {
        self.simulation = simulation
        checker = LinkChecker(simulation)
        random = SeededRandom(seed: simulation.options.seed ^ 0x11_4C5)
        prefetch = 2 << random.next(below: 7)
        targetLength = 4 << random.next(below: 8)
    }

    func start() {
        every(.milliseconds(200)) { [unowned self] in declare(on: $0) }
        every(.milliseconds(1_500)) { [unowned self] in if simulation.hasFaults { interfere(on: $0) } }
        for route in LinkRoute.all {
            every(.milliseconds(60)) { [unowned self] in publish(to: route, on: $0) }
            for target in route.targets { every(.milliseconds(100)) { [unowned self] in consume(target, on: $0) } }
        }
    }

    /// Repeats an action on the loop of any process, at random intervals with this mean.
    private func every(_ mean: Interval, _ action: @escaping (SimulatedProcess) -> Void) {
        simulation.scheduler.after(Interval(nanoseconds: 1 + random.next(below: 2 * mean.nanoseconds))) {
            [unowned self] in
            every(mean, action)
            let processes = simulation.processes
            guard !processes.isEmpty else { return }
            let process = processes[Int(random.next(below: UInt64(processes.count)))]
            process.loop(after: .zero) { [unowned process] in action(process) }
        }
    }

    func networkDelay() -> Interval { .microseconds(50 << random.next(below: 9)) }

    // MARK: Definitions

    /// Declares what is missing, again and again, because a lost majority may take it away.
    private func declare(on process: SimulatedProcess) {
        let topology = process.shard.topology
        guard topology.isEnabled(.links), topology.isBootstrapped, process.isAnnounced else { return }
        if process.broker.loop.linkSupervisor == nil {
            let supervisor = LinkSupervisor(on: process.broker.loop, dialer: SimulatedDialer(process, self))
            supervisor.context.planted.activeBug = simulation.plant?.transferBug
        }
        for route in LinkRoute.all {
            let methods = declarations(for: route, in: topology)
            if !methods.isEmpty, let channel = process.clients.openChannel() {
                for method in methods { channel.ask(method) { _ in } }
                channel.close {}
            }
            let stored = topology.linkParameter(.shovel, vhost: "/", name: route.name)
            guard methods.isEmpty, stored == nil || (stored?.isPaused == true && random.oneIn(4)) else { continue }
            let shovel = LinkParameter(
                .shovel, vhost: "/", name: route.name, value: definition(of: route),
                token: stored?.token ?? random.next())
            process.broker.propose(shovel.put(replacing: stored)) { _ in }
        }
    }

    private func declarations(for route: LinkRoute, in topology: Topology) -> [Method] {
        var methods: [Method] = []
        for name in [route.source] + route.targets where topology.queue(name, vhost: "/") == nil {
            var arguments: FieldTable = ["x-queue-type": "quorum"]
            // Only Warren's links requeue without counting a failure.
            if route.from == .foreign || name != route.source { arguments["x-delivery-limit"] = -1 }
            if name == route.targets[0] {
                (arguments["x-max-length"], arguments["x-overflow"]) = (.int64(targetLength), "reject-publish")
            }
            if let size = simulation.plan.copies(of: name) {
                arguments["x-quorum-initial-group-size"] = .int64(Int64(size))
            }
            methods.append(.queueDeclare(QueueDeclare(queue: name, durable: true, arguments: arguments)))
        }
        guard route.fansOut, topology.bindings(source: route.name, vhost: "/").count < 2 else { return methods }
        methods.append(.exchangeDeclare(ExchangeDeclare(exchange: route.name, type: "fanout", durable: true)))
        return methods + route.targets.map { .queueBind(QueueBind(queue: $0, exchange: route.name)) }
    }

    private func definition(of route: LinkRoute) -> TopologyValue {
        func uris(_ end: LinkRoute.End) -> TopologyValue {
            guard end != .local else { return .string("amqp://") }
            return .list(simulation.nodes.map { .string("amqp://\(end.rawValue)-\($0.rawValue)?heartbeat=2") })
        }
        return .table([
            "src-uri": uris(route.from), "src-queue": .string(route.source), "src-predeclared": .bool(true),
            "src-prefetch-count": .int(prefetch), "reconnect-delay": .int(1), "dest-uri": uris(route.to),
            route.fansOut ? "dest-exchange" : "dest-queue": .string(route.fansOut ? route.name : route.targets[0]),
            "dest-predeclared": .bool(true),
        ])
    }

    // MARK: Faults

    private func interfere(on process: SimulatedProcess) {
        sockets.removeAll { !$0.isOpen }
        let name = LinkRoute.all[Int(random.next(below: UInt64(LinkRoute.all.count)))].name
        switch random.next(below: 6) {
        case 0: _ = process.broker.loop.linkSupervisor?.restart(LinkID(.shovel, vhost: "/", name: name))
        case 1:
            guard let stored = process.shard.topology.linkParameter(.shovel, vhost: "/", name: name) else { return }
            var paused = stored
            paused.isPaused = true
            process.broker.propose(paused.put(replacing: stored)) { _ in }
        default:
            for socket in sockets where random.oneIn(3) {
                socket.cut(silence: random.oneIn(2) ? .zero : .milliseconds(random.next(below: 1_500)))
                simulation.coverage.add(.linkCut)
            }
        }
    }

    func crashed(_ process: SimulatedProcess) {
        process.broker.loop.linkSupervisor?.abort()
        for socket in sockets { socket.crashed(process) }
        for name in channels.keys.sorted() where channels[name]?.process === process { channels[name] = nil }
    }

    // MARK: Clients

    /// Returns the queue's channel if it is on this process, and opens one there if the queue has none.
    private func channel(for queue: String, on process: SimulatedProcess) -> SimulatedChannel? {
        if channels[queue]?.isOpen != true, process.broker.oldestTopology.queue(queue, vhost: "/") != nil {
            channels[queue] = process.clients.openChannel()
        }
        return channels[queue].flatMap { $0.isOpen && $0.process === process ? $0 : nil }
    }

    private func publish(to route: LinkRoute, on process: SimulatedProcess) {
        guard !simulation.isDraining, let channel = channel(for: route.source, on: process) else { return }
        for _ in 0...random.next(below: random.oneIn(8) ? 24 : 3) {
            lastMessage += 1
            // Identical messages must not be taken for repetitions of each other.
            let number = !route.isExact && random.oneIn(4) ? 1 + random.next(below: 2) : lastMessage
            let stamp = MessageStamp(message: number, publisher: 0, number: 0)
            // Priorities make the source redeliver in another order than it delivered.
            var properties = BasicProperties()
            if !route.isExact && random.oneIn(3) { properties.priority = 9 }
            stamp.body(count: MessageStamp.size + Int(stamp.message % 40)).withUnsafeBytes {
                channel.publish(BasicPublish(routingKey: route.source), properties, $0)
            }
        }
    }

    /// Empties a target now and then, so that it is full for a while in between.
    private func consume(_ queue: String, on process: SimulatedProcess) {
        guard checker.hasReadyMessages(queue), let channel = channel(for: queue, on: process), channel.isSettled else {
            return
        }
        guard random.oneIn(3) else {
            // Single messages keep the target near its limit, so that room appears between two batches of a shovel.
            for _ in 0..<12 { channel.ask(.basicGet(BasicGet(queue: queue, noAck: true))) { _ in } }
            return
        }
        channel.onNews = { [unowned channel] heard in
            guard case .basicDeliver(let delivery) = heard.method else { return }
            channel.send(.basicAck(BasicAck(deliveryTag: delivery.deliveryTag)))
        }
        channel.ask(.basicConsume(BasicConsume(queue: queue, consumerTag: "c"))) { _ in }
        channel.ask(.basicCancel(BasicCancel(consumerTag: "c"))) { _ in }
    }
}
