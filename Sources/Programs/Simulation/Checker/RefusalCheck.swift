import Gateway
import Primitives
import Replication
import Topology

/// Checks that every refused publish and every failed commit has a cause that the manual names.
final class RefusalCheck: SimulationComponent {
    static let invariant = "refusals have a cause"

    /// A publish, and what its node knew at that time.
    private struct Attempt {
        let message: OutgoingMessage
        let vhost: String
        let time: Instant
        /// The last entry of the metadata that all loops of the node had applied.
        let metadataIndex: LogIndex
        let hadLease: Bool
    }

    unowned let simulation: Simulation
    private var attempts: [UInt64: Attempt] = [:]
    /// The committed metadata changes that add or remove a route.
    private var changes: [(index: LogIndex, change: TopologyChange)] = []
    private var checker: QueueChecker { queueChecker }

    init(_ simulation: Simulation) { self.simulation = simulation }

    func observe(_ applied: [TopologyChange], at index: LogIndex) {
        for change in applied {
            switch change {
            case .queueCreated, .queueDeleted, .bindingCreated: changes.append((index, change))
            default: break
            }
        }
    }

    func sent(_ message: OutgoingMessage, in vhost: String = "/", through process: SimulatedProcess) {
        guard attempts[message.stamp.message] == nil else { return }
        attempts[message.stamp.message] = Attempt(
            message: message, vhost: vhost, time: now, metadataIndex: process.broker.oldestApplied,
            hadLease: hasLease(process))
    }

    /// Checks a refusal of several messages. At least one of them must have a cause.
    ///
    /// - Parameter isLeaving: whether the client has begun to close its channel.
    func refused(_ messages: [UInt64], by process: SimulatedProcess, isLeaving: Bool) {
        // A queue's refusal may be lost with a majority of the disks.
        guard !plan.disks.losesEntries else { return }
        simulation.coverage.add(.refusedPublish)
        let attempts = messages.compactMap { self.attempts[$0] }
        // A node in a minority holds the messages back, and refuses them if their client leaves.
        if isLeaving && attempts.contains(where: { mayHaveMetMinority($0, process) }) { return }
        if messages.contains(where: isRefusedByTarget) || attempts.contains(where: hasChangedRoute) { return }
        if attempts.contains(where: missesSubscriber) { return }
        // A node verifies its metadata before it returns a message as unroutable, and a fault can prevent that.
        if attempts.contains(where: { $0.message.mayBeUnroutable && wasDisturbed($0) }) { return }
        let routes = attempts.map { "'\($0.message.exchange)' with '\($0.message.routingKey)' at \($0.metadataIndex)" }
        fail(Self.invariant, "\(process.node) refused \(messages), published to \(routes)")
    }

    private func isRefusedByTarget(_ message: UInt64) -> Bool {
        checker.copies(of: message).contains { number, group in
            checker.topology.queue(group: group) == nil
                || checker.models[group].map { $0.isSealed || $0.records.refused.contains(number) } ?? false
        }
    }

    /// Whether there was a fault during the attempt, or so shortly before that a node may not have recovered.
    private func wasDisturbed(_ attempt: Attempt) -> Bool {
        let lookback = min(attempt.time.nanoseconds, Interval.seconds(3).nanoseconds)
        return !simulation.isUndisturbed
            || !simulation.areLiveNodesStable(since: Instant(nanoseconds: attempt.time.nanoseconds - lookback))
    }

    private func hasLease(_ process: SimulatedProcess) -> Bool { process.broker.loops.allSatisfy(\.lease.isHeld) }

    private func mayHaveMetMinority(_ attempt: Attempt, _ process: SimulatedProcess) -> Bool {
        guard attempt.hadLease, hasLease(process), simulation.isStable(process, since: attempt.time) else {
            return true
        }
        // The message may have waited behind others.
        let voters = cluster.metadataVoters
        let reachableVoters = voters.count {
            $0 == process.node || network.isStable($0, process.node, since: attempt.time)
        }
        return reachableVoters <= voters.count / 2
    }

    private func changes(after attempt: Attempt) -> [TopologyChange] {
        changes.reversed().prefix { $0.index > attempt.metadataIndex }.map(\.change)
    }

    /// Whether the node did not know of a queue or a binding for the message, or of the deletion of its queue.
    private func hasChangedRoute(_ attempt: Attempt) -> Bool {
        changes(after: attempt).contains { change in
            switch change {
            case .queueCreated(let queue), .queueDeleted(let queue):
                queue.vhost == attempt.vhost && queue.name == attempt.message.routingKey
            case .bindingCreated(let binding):
                binding.vhost == attempt.vhost && binding.source == attempt.message.exchange
                    && binding.routingKey == Bytes(attempt.message.routingKey)
            default: false
            }
        }
    }

    /// Whether the message was for the subscribers of the `Applications`, and one of their queues is gone.
    private func missesSubscriber(_ attempt: Attempt) -> Bool {
        guard attempt.vhost == Tenant.vhost,
            [Subscriber.exchange, DelayedMessages.exchange].contains(attempt.message.exchange)
        else { return false }
        for case .queueDeleted(let queue) in changes(after: attempt) where queue.vhost == Tenant.vhost { return true }
        return checker.topology.queues(vhost: Tenant.vhost).contains { queue in
            guard case .transient(let node, let incarnation, _) = queue.placement else { return false }
            return simulation.process(node)?.shard.incarnation != incarnation
        }
    }
}
