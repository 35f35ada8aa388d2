package import Primitives
import QuorumQueue
import Replication

/// What monitoring may ask about the queues of a shard. Nothing here changes a queue or its messages.
package struct QueueMonitor {
    let service: QueueService
    var queues: [GroupID: HostedQueue] { service.queues }
    var host: MachineHost { service.host }

    package var departures: QueueService.RemovalsByQueueType { service.departures }

    /// The number of dead letters that may need an operator: all of them without a dead-letter exchange, and otherwise
    /// the blocked ones. Those being forwarded are excluded, because a healthy queue can have some at any moment.
    package func parkedMessages(of group: GroupID) -> Int {
        guard let queue = queues[group] else { return 0 }
        return queue.readMachine { machine in
            guard machine.messagesDead > 0, machine.rules.hasDeadLetterExchange else { return machine.messagesDead }
            return machine.contents.blockedLetters.count
        }
    }
}
