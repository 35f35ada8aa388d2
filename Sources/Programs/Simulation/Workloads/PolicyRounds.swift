import AMQP
import Gateway
import GatewayHost
import Primitives
import QuorumQueue
import Topology

/// Sets and clears the policy that gives a queue a dead-letter exchange. Once a change is answered, it must apply to
/// every rejection, whichever node leads the queue.
final class PolicyRounds: SimulationComponent {
    static let queue = "ruled"
    private static let timeout = Interval.seconds(12)

    unowned let simulation: Simulation
    /// Whether the policy is set; nil if that is unknown.
    private var isPolicySet: Bool?
    private var changingSince: Instant?
    /// The messages that were rejected under the policy, and whose outcome is not known yet.
    private var rejectedMessages: [(message: UInt64, at: Instant)] = []

    init(_ simulation: Simulation) { self.simulation = simulation }

    func nextStep() {
        let checker = queueChecker
        if let since = changingSince, now - since >= PolicyRounds.timeout { changingSince = nil }
        guard changingSince == nil, let process = simulation.process(anyNode),
            let queue = checker.topology.queue(PolicyRounds.queue)
        else { return }
        for (message, _) in rejectedMessages {
            if case .discarded?? = checker.models[queue.group]?.outcomes[message] {
                return fail("policies", "message \(message) was rejected under a policy, but was not dead-lettered")
            }
        }
        // A message without an outcome was requeued when its channel closed.
        rejectedMessages.removeAll { message, at in
            checker.hasDied(message, in: queue.group) || now - at >= PolicyRounds.timeout
        }
        process.loop(after: .zero) { [self] in
            if isPolicySet == true && !random.oneIn(4) {
                reject(queue, process)
            } else if rejectedMessages.isEmpty {
                togglePolicy(queue, process)
            }
        }
    }

    private func togglePolicy(_ queue: QueueRecord, _ process: SimulatedProcess) {
        changingSince = now
        let next = !(isPolicySet ?? false)
        isPolicySet = nil
        let policy = PolicyRecord(
            kind: .user, vhost: "/", name: "letters", pattern: "^\(PolicyRounds.queue)$", scope: .queues,
            definition: ["dead-letter-exchange": .string(QueueProfile.deadLetters)])
        let command: TopologyCommand = next ? .putPolicy(policy) : .deletePolicy(.user, vhost: "/", name: "letters")
        process.broker.propose(command) { [self] result in
            changingSince = nil
            // Unreachable nodes learn of the change later.
            guard case .success = result, simulation.isUndisturbed else { return }
            isPolicySet = next
            simulation.coverage.add(.policyChange)
        }
    }

    /// Publishes a message through a node, gets one and rejects it.
    private func reject(_ queue: QueueRecord, _ process: SimulatedProcess) {
        let checker = queueChecker
        guard let channel = process.clients.openChannel() else { return }
        let stamp = checker.newMessage(checker.newPublisher(of: queue.group), PublishOptions())
        channel.publish(BasicPublish(routingKey: queue.name), stamp)
        channel.sendRequest(.basicGet(BasicGet(queue: queue.name))) { [self] incoming in
            if case .basicGetOk(let get) = incoming.method, let stamp = MessageStamp(incoming.body) {
                if isPolicySet == true { rejectedMessages.append((stamp.message, now)) }
                channel.send(.basicReject(BasicReject(deliveryTag: get.deliveryTag, requeue: isPolicySet != true)))
            }
            channel.close {}
        }
    }
}
