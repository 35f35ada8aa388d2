import AMQP
import Gateway
import GatewayHost
import Primitives
import QuorumQueue
import Topology

/// Checks that a message which is published and confirmed after a declaration has returned is in the declared queue.
///
/// Each round cuts off a minority of the nodes that has the majority of a queue's replicas. The other nodes delete the
/// queue and declare it again, and a client of the minority then publishes to its name. This needs five nodes.
final class ReplacedQueues: SimulationComponent {
    private static let partitionTime = Interval.seconds(4)

    unowned let simulation: Simulation
    private var round = 0
    private var nextRound = Instant.zero

    init(_ simulation: Simulation) { self.simulation = simulation }

    func nextStep() {
        guard now >= nextRound, simulation.size >= 5, processes.allSatisfy(\.broker.oldestTopology.hasReachedFloor)
        else { return }
        round += 1
        let name = "\(FreshQueues.prefix)replaced-\(round)"
        declare(name, through: anyNode) { [self] in scheduler.after(.milliseconds(300)) { [self] in partition(name) } }
    }

    private func withChannel(of node: NodeID, _ body: @escaping (SimulatedChannel) -> Void) {
        guard hasFaults, let process = simulation.process(node) else { return }
        process.loop(after: .zero) { process.clients.openChannel().map(body) }
    }

    private func declare(_ name: String, through node: NodeID, then next: @escaping () -> Void) {
        withChannel(of: node) { channel in
            channel.sendRequest(.queueDeclare(QueueDeclare(queue: name, durable: true))) { _ in
                channel.close {}
                next()
            }
        }
    }

    private func partition(_ name: String) {
        guard hasFaults, now >= max(nextRound, faults.pausedUntil), let old = topology.queue(name) else { return }
        let minority = Array(old.members.prefix(2))
        let majority = nodes.filter { !minority.contains($0) }
        guard let publisher = pick(minority), let deleter = pick(majority),
            let declarer = pick(majority), let process = simulation.process(deleter)
        else { return }
        nextRound = now + ReplacedQueues.partitionTime * 3
        faults.cutOff(minority, for: ReplacedQueues.partitionTime)
        queueChecker.deleted(old.group)
        // As over HTTP, the deletion does not wait for the queue's counts.
        process.loop(after: .zero) { [self, unowned process] in
            process.broker.propose(.deleteQueue(vhost: "/", name: name, expected: old.id)) { [self] _ in
                declare(name, through: declarer) { [self] in
                    withChannel(of: publisher) { [self] in publish(replacing: old, on: $0) }
                }
            }
        }
    }

    private func publish(replacing old: QueueRecord, on channel: SimulatedChannel) {
        let checker = queueChecker
        guard let group = checker.topology.queue(old.name)?.group, group != old.group else { return channel.close {} }
        if channel.process.broker.topology.queue(group: old.group) != nil {
            simulation.coverage.add(.publishToReplacedQueue)
        }
        let stamp = checker.newMessage(checker.newPublisher(of: group), PublishOptions(), andTo: [old.group])
        let client = SimulatedAMQPClient(channel)
        client.onEvent = { [self, unowned channel] event in
            guard case .answered(_, let isStored) = event else { return }
            if isStored && checker.topology.queue(group: group) != nil
                && checker.models[group]?.outcomes[stamp.message] == nil
            {
                fail(
                    "declarations hold",
                    "\(channel.process.node) confirmed message \(stamp.message), which is not in the new \(old.name)")
            }
            channel.isAwaitingConfirms = false
            channel.close {}
        }
        channel.isAwaitingConfirms = true
        client.publish(OutgoingMessage(stamp, exchange: "", routingKey: old.name))
    }
}
