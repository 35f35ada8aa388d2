import AMQP
import AMQP10Server
import AMQPServer
import Gateway
import GatewayHost
import Links
import Primitives
import Replication
import Topology

/// The links of a run with `SimulationOptions.hasShovels`: their definitions, the clients of their queues, the
/// faults of their connections, and an operator who pauses and restarts them.
final class LinkWorkload {
    private unowned let simulation: Simulation
    let checker: LinkChecker
    private let routes: [LinkRoute]
    var sockets: [SimulatedLinkSocket] = []
    private var random: SeededRandom
    private let prefetch: Int64
    /// The length at which the first target queue of each shovel refuses messages.
    private let targetLength: Int64
    private var channels: [String: SimulatedChannel] = [:]
    private weak var waitingConsumer: SimulatedChannel?
    /// The publisher of the federated exchange's upstream.
    private var confirms: ConfirmedPublishes?
    private var lastMessage: UInt64 = 10

    init(_ simulation: Simulation) {
        self.simulation = simulation
        random = SeededRandom(seed: simulation.options.seed ^ 0x11_4C5)
        routes = LinkRoute.choose(for: simulation.plant, with: &random)
        checker = LinkChecker(simulation, routes: routes)
        prefetch = 2 << random.next(below: 7)
        targetLength = 4 << random.next(below: 8)
    }

    func start() {
        every(.milliseconds(200)) { [unowned self] in declare(on: $0) }
        every(.milliseconds(1_500)) { [unowned self] in if simulation.hasFaults { injectLinkFault(on: $0) } }
        for route in routes {
            every(.milliseconds(60)) { [unowned self] in publish(to: route, on: $0) }
            for target in route.targets { every(.milliseconds(100)) { [unowned self] in consume(target, on: $0) } }
        }
    }

    /// Repeats an action on the loop of any process, at random intervals with this mean.
    private func every(_ mean: Interval, _ action: @escaping (SimulatedProcess) -> Void) {
        simulation.scheduler.after(Interval(nanoseconds: 1 + random.next(below: 2 * mean.nanoseconds))) {
            [unowned self] in
            every(mean, action)
            guard let process = random.element(of: simulation.processes) else { return }
            process.loop(after: .zero) { [unowned process] in action(process) }
        }
    }

    func networkDelay() -> Interval { .microseconds(50 << random.next(below: 9)) }

    // MARK: Definitions

    /// Declares the missing objects. It runs repeatedly, because they may be lost with a majority of the disks.
    private func declare(on process: SimulatedProcess) {
        let topology = process.shard.topology
        guard topology.isBootstrapped, process.isAnnounced else { return }
        if process.broker.loop.linkSupervisor == nil {
            let supervisor = LinkSupervisor(
                on: process.broker.loop, dialer: SimulatedDialer(process, self),
                adapters: LocalAdapters(amqp091: ClientConnection.self, amqp10: AMQP10Connection.self))
            supervisor.context.planted.activeBug = simulation.plant
        }
        for route in routes {
            let methods = declarations(for: route, in: topology)
            if !methods.isEmpty, let channel = process.clients.openChannel() {
                for method in methods { channel.sendRequest(method) }
                channel.close {}
            }
            let status = process.broker.loop.linkSupervisor?.statuses.first { $0.id == route.id }
            if status?.state == .running || status?.forwarded ?? 0 > 0 { checker.noteRunning(route) }
            guard methods.isEmpty else { continue }
            if let policy = route.policy,
                !topology.policies(.user, vhost: "/").contains(where: { $0.name == policy.name })
            {
                process.broker.propose(.putPolicy(policy)) { _ in }
            }
            let storedLink = topology.linkParameter(route.component, vhost: route.id.vhost, name: route.name)
            guard storedLink == nil || (storedLink?.isPaused == true && random.oneIn(4)) else { continue }
            let definition = route.definition(nodes: simulation.nodes, prefetch: prefetch)
            if route.isStatic && storedLink == nil {
                StaticShovelInstaller([route.name: definition], keepsRemoved: false, on: process.broker.loop)
                continue
            }
            let link = LinkParameter(
                route.component, vhost: route.id.vhost, name: route.name,
                value: storedLink?.value ?? definition,
                token: storedLink?.token ?? random.next())
            process.broker.propose(link.put(replacing: storedLink)) { _ in }
        }
    }

    private func declarations(for route: LinkRoute, in topology: Topology) -> [Method] {
        var methods: [Method] = []
        for name in route.queues where topology.queue(name) == nil {
            var arguments: FieldTable = [
                "x-queue-type": name == route.source && route.readsStream ? "stream" : "quorum"
            ]
            // Only Warren's links requeue without counting a failure.
            if name != route.source || (route.from == .foreign && !route.readsStream) {
                arguments["x-delivery-limit"] = -1
            }
            if name == route.targets[0] {
                arguments["x-max-length"] = .int64(targetLength)
                arguments["x-overflow"] = "reject-publish"
            }
            if let size = simulation.plan.replicaCount(of: name) {
                let key =
                    name == route.source && route.readsStream ? "x-initial-cluster-size" : "x-quorum-initial-group-size"
                arguments[key] = .int64(Int64(size))
            }
            methods.append(.queueDeclare(QueueDeclare(queue: name, durable: true, arguments: arguments)))
        }
        for (exchange, queues) in route.exchanges {
            let boundDestinations = topology.bindings(source: exchange, vhost: "/").map(\.destination)
            guard
                topology.exchange(exchange, vhost: "/") == nil
                    || !queues.allSatisfy({ boundDestinations.contains(.queue($0)) })
            else { continue }
            methods.append(.exchangeDeclare(ExchangeDeclare(exchange: exchange, type: "fanout", durable: true)))
            methods += queues.map { .queueBind(QueueBind(queue: $0, exchange: exchange)) }
        }
        return methods
    }

    // MARK: Faults

    private func injectLinkFault(on process: SimulatedProcess) {
        sockets.removeAll { !$0.isOpen }
        let route = random.pick(from: routes)
        switch random.next(below: 7) {
        case 0: _ = process.broker.loop.linkSupervisor?.restart(route.id)
        case 2 where route.kind == .federatedExchange:
            let name = TopologyValue.string("site-\(random.next(below: 3))")
            process.broker.propose(.setParameter(name: "cluster_name", name)) { _ in }
        case 1:
            guard
                let storedLink = process.shard.topology.linkParameter(
                    route.component, vhost: route.id.vhost, name: route.name)
            else {
                return
            }
            var pausedLink = storedLink
            pausedLink.isPaused = true
            process.broker.propose(pausedLink.put(replacing: storedLink)) { _ in }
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
    ///
    /// - Parameter needs: the queue that must exist first, if it is another one.
    private func channel(for queue: String, needs: String? = nil, on process: SimulatedProcess) -> SimulatedChannel? {
        if channels[queue]?.isOpen != true, process.broker.oldestTopology.queue(needs ?? queue) != nil {
            channels[queue] = process.clients.openChannel()
        }
        return channels[queue].flatMap { $0.isOpen && $0.process === process ? $0 : nil }
    }

    private func publish(to route: LinkRoute, on process: SimulatedProcess) {
        // Until the link has bound its queue, the upstream exchange does not forward messages.
        let isFederated = route.kind == .federatedExchange
        guard !simulation.isDraining, !isFederated || checker.hasRun(route, asKnownTo: process),
            let channel = channel(for: route.source, needs: route.queues[0], on: process)
        else { return }
        if isFederated && confirms?.channel !== channel {
            confirms = ConfirmedPublishes(on: channel) { [checker] in checker.noteConfirmed($0) }
        }
        for _ in 0...random.next(below: random.oneIn(8) ? 24 : 3) {
            lastMessage += 1
            // Identical messages must not be mistaken for duplicates.
            let number = !route.isExact && random.oneIn(4) ? 1 + random.next(below: 2) : lastMessage
            if isFederated { confirms?.recordPublish(number) }
            let stamp = MessageStamp(message: number, publisher: 0, number: 0)
            // Priorities make the source redeliver in another order than it delivered.
            var properties = BasicProperties()
            if !route.isExact && random.oneIn(3) { properties.priority = 9 }
            stamp.body(count: MessageStamp.size + Int(stamp.message % 40)).withUnsafeBytes {
                channel.publish(route.publish, properties, $0)
            }
        }
    }

    /// Empties a target now and then, so that it is full for a while in between.
    private func consume(_ queue: String, on process: SimulatedProcess) {
        // A federated queue gets messages only while a consumer waits.
        let isWaiting = routes.contains { $0.kind == .federatedQueue && $0.targets[0] == queue }
        guard isWaiting || checker.hasReadyMessages(queue), let channel = channel(for: queue, on: process),
            channel.isSettled
        else { return }
        if isWaiting { return toggleConsumer(of: queue, on: channel) }
        guard random.oneIn(3) else {
            // Single gets keep the target near its limit, so that space appears between two batches of a shovel.
            for _ in 0..<12 { channel.sendRequest(.basicGet(BasicGet(queue: queue, noAck: true))) }
            return
        }
        subscribe(to: queue, on: channel)
        channel.sendRequest(.basicCancel(BasicCancel(consumerTag: "c")))
    }

    private func toggleConsumer(of queue: String, on channel: SimulatedChannel) {
        if waitingConsumer !== channel {
            waitingConsumer = channel
            subscribe(to: queue, on: channel)
        } else if random.oneIn(4) {
            waitingConsumer = nil
            channel.sendRequest(.basicCancel(BasicCancel(consumerTag: "c")))
        }
    }

    private func subscribe(to queue: String, on channel: SimulatedChannel) {
        channel.onMethod = { [unowned channel] incoming in
            guard case .basicDeliver(let delivery) = incoming.method else { return }
            channel.send(.basicAck(BasicAck(deliveryTag: delivery.deliveryTag)))
        }
        channel.sendRequest(.basicConsume(BasicConsume(queue: queue, consumerTag: "c")))
    }
}
