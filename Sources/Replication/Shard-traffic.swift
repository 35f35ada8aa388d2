import QuorumQueue
import Topology

// What left the queues that this node leads, other than by an acknowledgement: nothing goes without a count.
extension Shard {
    /// Adds what has left a queue since it was looked at last.
    func noteEndings(_ replica: Replica) {
        guard let traffic = replica.queue?.machine.traffic, let leadership = replica.leadership else { return }
        if replica.isServing {
            count(replica) { $0.add(traffic.endings, since: leadership.counted.endings) }
        } else if !replica.isCatchingUp {
            return
        }
        // What a start replays was counted when it happened.
        leadership.counted = traffic
    }

    /// A queue goes with all that it has.
    func noteDeleted(_ replica: Replica) {
        guard replica.isServing, let machine = replica.queue?.machine else { return }
        let waiting = machine.messagesReady + machine.messagesDelayed + machine.messagesDead
        let left = waiting + machine.messagesUnacknowledged
        count(replica) { $0.deleted += UInt64(left) }
    }

    /// Changes the counts of the queues that are of this one's type.
    private func count(_ replica: Replica, _ change: (inout QueueEndings) -> Void) {
        // What an exchange remembers no more is a copy of what its queues got.
        if topology.queue(group: replica.group)?.isHistory ?? false { return }
        if replica.isVolatile { change(&reports.departures.classic) } else { change(&reports.departures.quorum) }
    }
}
