import AMQP
import Primitives
import Topology

/// Applications that rely on exchanges and temporary queues: subscribers of a fanout, topic and headers routing,
/// delayed messages, calls with direct replies, and dead letters with two targets.
final class Applications {
    let tenant: Tenant
    private let ledger: DeliveryLedger
    private var random: SeededRandom
    private let subscribers: [Subscriber]
    private let routedQueues: [RoutedQueue]
    private let delayed: DelayedMessages
    private let deadLetters: DeadLetterFanout
    private let rpcServer = QueueReader("calls")
    private var publishers: [NodeID: ApplicationPublisher] = [:]
    private var publisherCount: UInt64 = 0
    private var simulation: Simulation { tenant.simulation }
    private var isIdle: Bool { simulation.options.scenario?.usesTenant == true }

    /// Returns nil if the run has no applications. They cannot account for messages lost with a majority of the disks.
    init?(_ simulation: Simulation) {
        let options = simulation.options
        var random = SeededRandom(seed: options.seed ^ 0xA99_5EED)
        guard random.oneIn(3) && options.isPlain || options.hasApplications || options.scenario?.usesTenant == true,
            !simulation.plan.disks.losesEntries
        else { return nil }
        let (tenant, ledger) = (Tenant(simulation), DeliveryLedger(simulation))
        (self.tenant, self.ledger) = (tenant, ledger)
        subscribers = (0..<random.pick(3, 8, 24)).map { Subscriber($0, tenant, ledger) }
        routedQueues = (1...2).map { RoutedQueue("routed-\($0)", &random) }
        delayed = DelayedMessages(tenant, ledger)
        deadLetters = DeadLetterFanout(tenant)
        self.random = random
        for reader in routedQueues.map(\.reader) {
            reader.onDelivery = { [unowned simulation, unowned ledger, inbox = reader.inbox] stamp, _, _ in
                simulation.coverage.add(.routedMessage)
                guard !ledger.isIntended(stamp.message, for: inbox) else { return }
                simulation.fail("routing", "\(inbox.name) got message \(stamp.message), which matches no binding")
            }
        }
        rpcServer.onDelivery = { _, call, channel in
            call.body.withUnsafeBytes {
                channel.publish(BasicPublish(routingKey: call.replyTo ?? ""), BasicProperties(), $0)
            }
        }
    }

    func start() {
        guard !isIdle else { return }
        simulation.scheduler.after(.milliseconds(1 + random.next(below: 80))) { [unowned self] in
            start()
            guard let process = random.element(of: simulation.processes) else { return }
            process.loop(after: .zero) { [unowned self, unowned process] in nextStep(on: process) }
        }
    }

    func beginFaults() { simulation.faults.every(.seconds(10)) { [unowned self] in silenceSubscriber() } }

    func finish() {
        guard !isIdle else { return }
        simulation.eventually("the applications are served", within: .seconds(30)) {
            if !tenant.isDeclared { return "their queues are not declared" }
            return subscribers.first { !$0.isSubscribed }.map { "\($0.name) has no queue" }
                ?? simulation.nodes.first { publishers[$0]?.isOpen != true || publishers[$0]?.isSettled != true }
                .map { "the publisher on \($0) waits" }
        }
        simulation.eventually(
            "all queues get their messages", invariant: DeliveryLedger.invariant, within: .seconds(30)
        ) { ledger.missingMessage }
        for publisher in simulation.nodes.compactMap({ publishers[$0] }) {
            var callMessage: UInt64?
            publisher.process.loop(after: .zero) { [unowned self] in callMessage = call(with: publisher) }
            simulation.eventually("calls are answered", invariant: "direct replies", within: .seconds(10)) {
                callMessage.map(publisher.replies.contains) == true
                    ? nil : "the client of \(publisher.process.node) waits"
            }
        }
    }

    private func nextStep(on process: SimulatedProcess) {
        guard tenant.isDeclared else {
            let ownDeclarations = routedQueues.flatMap(\.declarations) + [rpcServer.declaration()]
            return tenant.declare(ownDeclarations + delayed.declarations + deadLetters.declarations, through: process)
        }
        let readers = routedQueues.map(\.reader) + [delayed.bound, delayed.late, deadLetters.audit, rpcServer]
        for reader in readers + (simulation.isDraining ? [deadLetters.full] : []) {
            reader.subscribe(through: process, tenant, ledger)
        }
        for subscriber in subscribers where random.oneIn(4) { subscriber.subscribe(through: process) }
        if publishers[process.node]?.isOpen != true, let connection = tenant.connect(to: process) {
            publisherCount += 1
            publishers[process.node] = ApplicationPublisher(publisherCount, on: connection, ledger)
        }
        guard simulation.hasFaults, let publisher = publishers[process.node], publisher.isOpen, publisher.hasRoom
        else { return }
        switch random.next(below: 16) {
        case 0..<5: broadcast(with: publisher)
        case 5..<8: publishToTopic(with: publisher)
        case 8..<10: publishWithHeaders(with: publisher)
        case 10..<12: delayed.publish(with: publisher, &random)
        case 12..<14: deadLetters.nextStep(with: publisher, &random)
        case 14: call(with: publisher)
        default: if random.oneIn(2) { random.element(of: subscribers)?.leave() }
        }
    }

    private func broadcast(with publisher: ApplicationPublisher) {
        let inboxes = subscribers.compactMap { $0.inbox(seenFrom: publisher.process) }
        publisher.publish(
            to: Subscriber.exchange, key: "", for: inboxes,
            onConfirm: { [unowned self] _ in
                if !tenant.topology.spools.isEmpty { simulation.coverage.add(.spooledMessage) }
            })
    }

    private func publishToTopic(with publisher: ApplicationPublisher) {
        let words = RoutedQueue.randomWords(&random)
        let inboxes = routedQueues.filter { $0.matches(words: words) }.map(\.reader.inbox)
        publisher.publish(to: RoutedQueue.topicExchange, key: words.joined(separator: "."), for: inboxes)
    }

    private func publishWithHeaders(with publisher: ApplicationPublisher) {
        let headers = RoutedQueue.randomHeaders(&random)
        let inboxes = routedQueues.filter { $0.matches(headers: headers) }.map(\.reader.inbox)
        publisher.publish(to: RoutedQueue.headersExchange, key: "", for: inboxes) { $0.headers = headers }
    }

    @discardableResult private func call(with publisher: ApplicationPublisher) -> UInt64 {
        publisher.publish(to: "", key: rpcServer.inbox.name, for: [rpcServer.inbox]) {
            $0.replyTo = ApplicationPublisher.replyQueue
        }
    }

    /// Partitions a subscriber's node until the others spool its messages (hinted handoff), and may crash one of them.
    private func silenceSubscriber() {
        guard let silentNode = random.element(of: subscribers)?.process?.node,
            let writer = random.element(of: simulation.nodes.filter { $0 != silentNode })
        else { return }
        simulation.faults.cutOff([silentNode], for: .milliseconds(4_000 + random.next(below: 2_000)))
        guard random.oneIn(2) else { return }
        simulation.scheduler.after(.milliseconds(3_900)) { [unowned simulation] in
            if simulation.faults.isActive { simulation.crash(writer, isPowerLoss: false) }
        }
    }
}
