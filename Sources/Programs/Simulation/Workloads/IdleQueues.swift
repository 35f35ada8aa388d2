import Primitives
import Replication
import Topology

/// Queues that no client uses. They have three members each, and are spread evenly over the nodes.
struct IdleQueues: SimulationComponent {
    private static let vhost = "idle"
    private static let batch = 50

    unowned let simulation: Simulation

    var missing: [Int] {
        let numbers = (0..<plan.load.idleQueues).filter { topology.queue("idle-\($0)", vhost: IdleQueues.vhost) == nil }
        return Array(numbers.prefix(IdleQueues.batch))
    }

    /// Declares the queues in batches, until all exist or the faults end.
    func declare() {
        let numbers = missing
        guard hasFaults, !numbers.isEmpty else { return }
        scheduler.after(.milliseconds(100)) { declare() }
        guard health.leaderlessGroup == nil, let process = cluster.leader(of: .topology).flatMap(simulation.process),
            process.shard.topology.isBootstrapped
        else { return }
        process.loop(after: .zero) { [unowned process] in
            guard process.shard.topology.virtualHost(IdleQueues.vhost) != nil else {
                _ = process.propose(.putVirtualHost(VirtualHostRecord(name: IdleQueues.vhost)))
                return
            }
            guard cluster.hasAdmittedAll else { return }
            for number in numbers { _ = process.propose(.declareQueue(declaration(number))) }
        }
    }

    private func declaration(_ number: Int) -> QueueDeclaration {
        let members = (number..<number + 3).map { nodes[$0 % simulation.size] }
        return QueueDeclaration(
            vhost: IdleQueues.vhost, name: "idle-\(number)", durable: true, autoDelete: false,
            placement: .quorum(members: members.sorted(), preferredLeader: members[0]))
    }
}
