import AMQP
import Messages
import Primitives
import QueueHost
import QuorumQueue
import Topology

/// Scenarios in which a backup takes images of queues that forward messages to each other.
struct BackupScenarios {
    static let invariant = "a backup has every message"
    private static let jobs = 40

    let script: Script
    private var simulation: Simulation { script.simulation }

    /// A worker rejects every job into a queue in which it expires. The images are far apart in time.
    func backUpRetryCycle() throws {
        let queues = [
            TenantScript.queue("mail", ["x-dead-letter-exchange": "", "x-dead-letter-routing-key": "wait"]),
            TenantScript.queue(
                "wait", ["x-dead-letter-exchange": "", "x-dead-letter-routing-key": "mail", "x-message-ttl": 100]),
        ]
        let run = try TenantScript(script, declaring: queues)
        try run.publish(Self.jobs, through: simulation.anyNode) { run.send(to: "", key: "mail", on: $1) }
        let worker = try run.connect(to: NodeID(2)).openChannel()
        var rejected = 0
        worker.onMethod = { [unowned worker] incoming in
            guard case .basicDeliver(let delivery) = incoming.method else { return }
            worker.send(.basicNack(BasicNack(deliveryTag: delivery.deliveryTag, multiple: false, requeue: false)))
            rejected += 1
        }
        let consume = BasicConsume(queue: "mail", consumerTag: "worker")
        try run.sendRequest([.basicQos(BasicQos(prefetchCount: 3)), .basicConsume(consume)], on: worker)
        func awaitCirculation(within limit: Interval) throws {
            let goal = rejected + 2 * Self.jobs
            try script.wait("the jobs circulate", invariant: "liveness", within: limit) { rejected >= goal }
        }
        for names in [["mail", "wait"], ["wait", "mail"]] {
            try awaitCirculation(within: .seconds(3))
            let images = try names.map { try hold($0, run) }.map { hold in
                try script.sleep(.milliseconds(150))
                return try script.unwrap(takeImage(under: hold), "image")
            }
            for image in images { renew(image) }
            try requireAllJobs(in: images, isExact: true)
        }
        // A backup dies, and then a leader does.
        let lapsedHold = try hold("wait", run, for: .seconds(2))
        try awaitCirculation(within: .seconds(5))
        let lostHold = try hold("mail", run)
        script.kill(lostHold.node)
        simulation.start(lostHold.node)
        try script.settle()
        for hold in [lapsedHold, lostHold] {
            try script.require(try takeImage(under: hold) == nil, invariant: Self.invariant, "an ended hold counts")
        }
        simulation.coverage.add(.heldForwarding)
        try run.end()
    }

    /// The forwarder already has the dead letters when the hold begins, and their target gets room after its image.
    func backUpBlockedDeadLetters() throws {
        let source: FieldTable = [
            "x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "full",
        ]
        let target: FieldTable = ["x-max-length": 1, "x-overflow": "reject-publish"]
        let run = try TenantScript(
            script, declaring: [TenantScript.queue("source", source), TenantScript.queue("full", target)])
        try run.publish(Self.jobs, through: simulation.anyNode) { run.send(to: "", key: "source", on: $1) }
        try script.wait("the letters are blocked") {
            try run.machine("source").contents.blockedLetters.count == Self.jobs - 1
        }
        let (sourceHold, targetHold) = (try hold("source", run), try hold("full", run))
        let targetImage = try script.unwrap(takeImage(under: targetHold), "image")
        let consume = BasicConsume(queue: "full", consumerTag: "worker", noAck: true)
        try run.sendRequest([.basicConsume(consume)], on: try run.connect(to: simulation.anyNode).openChannel())
        try script.wait("the letters are forwarded") { try run.machine("source").isEmpty }
        let sourceImage = try script.unwrap(takeImage(under: sourceHold), "image")
        try requireAllJobs(in: [targetImage, sourceImage], isExact: false)
        simulation.coverage.add(.heldForwarding)
        try run.end()
    }

    /// A hold or an image, and the node that has it.
    private struct Handle {
        let id: UInt64
        let group: GroupID
        let node: NodeID
    }

    private func ask(
        _ node: NodeID, of group: GroupID, _ request: @escaping (QueueService) -> UInt64
    ) throws -> QueueImageAnswer {
        let process = try script.process(node)
        var answer: QueueImageAnswer?
        process.loop(after: .zero) { [unowned process] in
            process.broker.requestImage(of: group, request) { answer = $0 }
        }
        try script.wait("\(node) answers the backup", invariant: "liveness") { answer != nil }
        return try script.unwrap(answer, "answer")
    }

    private func hold(_ queue: String, _ run: TenantScript, for lease: Interval = .seconds(20)) throws -> Handle {
        let group = try script.unwrap(run.tenant.queue(queue), queue).group
        let node = try script.roles(in: group).leader
        let answer = try ask(node, of: group) { $0.holdForwarding(of: group, for: lease, now: simulation.now) }
        guard case .held(let id) = answer else { return try script.unwrap(nil, "hold") }
        return Handle(id: id, group: group, node: node)
    }

    /// Asks the current leader. Returns nil if the hold has ended.
    private func takeImage(under hold: Handle) throws -> Handle? {
        let node = try script.roles(in: hold.group).leader
        let answer = try ask(node, of: hold.group) { $0.openImage(of: hold.group, hold: hold.id, now: simulation.now) }
        guard case .opened(let image) = answer, image.isHeld else { return nil }
        return Handle(id: image.id, group: hold.group, node: node)
    }

    private func renew(_ image: Handle) {
        guard let process = simulation.process(image.node) else { return }
        process.loop(after: .zero) { [unowned process] in
            let host = process.shard(of: image.group)
            process.answer(host) { _ = host.queues.renewImage(image.id, of: image.group, now: simulation.now) }
        }
    }

    private func requireAllJobs(in images: [Handle], isExact: Bool) throws {
        var jobs: [UInt64] = []
        for image in images {
            var next: Int? = 0
            while let position = next {
                let answer = try ask(image.node, of: image.group) {
                    $0.readImage(image.id, of: image.group, from: position, now: simulation.now)
                }
                guard case .part(let part) = answer else { return try script.require(false, "an image is unreadable") }
                jobs += part.messages.compactMap { message in
                    message.body.withUnsafeBytes { (try? MessageView($0))?.withAMQP091 { MessageStamp($0.body) } }?
                        .message
                }
                next = part.next
            }
        }
        try script.require(
            Set(jobs).count == Self.jobs && (!isExact || jobs.count == Self.jobs), invariant: Self.invariant,
            "the images have \(jobs.count) messages, with \(Set(jobs).count) of \(Self.jobs) jobs")
    }
}
