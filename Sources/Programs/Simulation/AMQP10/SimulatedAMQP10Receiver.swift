import AMQP10
import Primitives
import Topology

/// A receiving link of a `SimulatedAMQP10Client`. It raises, lowers and drains its credit at random.
final class SimulatedAMQP10Receiver {
    /// The annotation with which the outcome `modified` marks a message. Its value is the message's own number.
    static let annotationKey = "x-opt-returned"

    let consumer: SimulatedConsumer
    /// The link is nil until the session has begun.
    private(set) var link: AMQP10ClientLink?
    /// The link's name becomes the consumer's tag in the queue. It is unique in the run.
    private let name: String
    private let queue: QueueRecord
    private let session: AMQP10ClientSession
    private unowned let simulation: Simulation
    private var random: SeededRandom
    /// Only a transfer beyond the highest grant is an error, so some links never grant much.
    private let largestCredit: UInt64
    private var isDraining = false
    /// The number of committed entries at the time of the oldest drain request that may still be answered.
    private var entriesAtDrain: Int?
    /// Whether a later `flow` has replaced a drain. The old drain's answer could then be mistaken for a later one's.
    private var hasReplacedDrain = false

    init(
        _ consumer: SimulatedConsumer, of queue: QueueRecord, _ session: AMQP10ClientSession, _ simulation: Simulation,
        seed: UInt64
    ) {
        self.consumer = consumer
        self.queue = queue
        self.session = session
        self.simulation = simulation
        random = SeededRandom(seed: seed)
        largestCredit = random.pick(1, 3, 20, 5_000)
        name = "\(consumer.tag)-\(seed)"
    }

    var pendingRequest: String? {
        guard let link, link.state != .attaching else { return "attach" }
        if link.state == .detaching { return "detach" }
        if isDraining { return "a drain" }
        // A link attaches by name, so its queue may be the successor of the one that its node knew before.
        let checker = simulation.queueChecker
        let attachedModel = checker.topology.queue(queue.name, vhost: queue.vhost).flatMap { checker.models[$0.group] }
        let queueHasCredit = (attachedModel ?? model)?.hasCredit(consumerNamed: name) ?? true
        return link.credit == 0 || queueHasCredit ? nil : "a flow, whose credit the queue does not have"
    }

    private var model: QueueModel? { simulation.queueChecker.models[queue.group] }

    func attach() {
        var request = Performative.Attach.receiver(
            name: name, from: "/queues/\(queue.name)", mode: consumer.isAutoAck ? .settled : .unsettled)
        if consumer.hasPriority { request.extensions.properties = [.init(.symbol("rabbitmq:priority"), .int(1))] }
        link = session.attach(request)
    }

    func changeCredit() {
        guard let link, link.state == .attached else { return }
        guard !simulation.isDraining else { return renewCredit() }
        guard !isDraining || random.oneIn(20) else { return }
        switch random.next(below: 8) {
        case 0: grant(random.oneIn(2) ? 0 : link.credit / 2)
        case 1, 2: grant(randomCredit(), drains: true)
        case 3: grant(link.credit, drains: link.credit > 0)
        case 4, 5: grant(randomCredit())
        default: break
        }
    }

    /// Grants more credit to a link that has none: sometimes, and in the final phase always.
    func renewCredit() {
        guard link?.state == .attached, link?.credit == 0, !isDraining else { return }
        if simulation.isDraining { grant(UInt32(largestCredit)) } else if random.oneIn(2) { grant(randomCredit()) }
    }

    private func randomCredit() -> UInt32 { 1 + UInt32(random.next(below: largestCredit)) }

    private func grant(_ credit: UInt32, drains: Bool = false) {
        guard let link else { return }
        if isDraining { hasReplacedDrain = true }
        if credit < link.credit { simulation.coverage.add(.amqp10LoweredCredit) }
        if drains && (entriesAtDrain == nil || !hasReplacedDrain) {
            entriesAtDrain = simulation.queueChecker.applied(of: queue.group)
        }
        isDraining = drains
        simulation.trace.log("\(name) of \(queue.name) grants \(credit)\(drains ? " and drains" : "")")
        session.grant(credit, to: link, drains: drains, wantsEcho: random.oneIn(8))
    }

    /// Checks that a drain has left credit unused only because the queue ran out of messages.
    func drained() {
        guard isDraining, let entriesAtDrain else { return }
        isDraining = false
        simulation.coverage.add(.amqp10Drain)
        if let model, model.credit.emptyDrains[name] ?? -1 < entriesAtDrain {
            simulation.fail("drains", "\(name) lost its credit, but \(queue.name) has not run out of messages for it")
        }
    }

    func received(_ message: AMQP10Message, _ stamp: MessageStamp) {
        simulation.coverage.add(.amqp10Delivery)
        if link?.credit == 0 { isDraining = false }
        guard let annotation = message.annotations.first(where: { $0.key == .symbol(Self.annotationKey) }) else {
            guard let model,
                let number = simulation.queueChecker.message(stamp, in: queue.group, getsDeadLetters: false),
                !model.credit.unannotated.contains(.init(tag: name, message: number))
            else { return }
            return simulation.fail("annotations", "\(name) got message \(number) without its annotation")
        }
        simulation.coverage.add(.amqp10Annotation)
        if annotation.value != .long(Int64(stamp.message)) {
            simulation.fail(
                "annotations", "message \(stamp.message) has the annotation of another: \(annotation.value)")
        }
    }
}
