import Primitives
import QueueClient
import QuorumQueue
import Topology

/// A traced message without an answer.
struct FollowedMessage {
    let trace: String
    /// The batch that it is in.
    let batch: UInt64
    /// The epoch of the queue's client in which the leader was told; nil before.
    var epoch: UInt64?
}

// The leader follows the entries of traced messages.
extension QueueHandle {
    /// The message published last is a traced one.
    func follow(_ trace: String) {
        guard !client.isGone, broker.node.topology.isEnabled(.messageTracing) else { return }
        followed.append(FollowedMessage(trace: trace, batch: client.openBatch))
        // The leader is told right behind the message, which so waits for no others.
        isDeferralOver = true
    }

    /// Tells the leader of messages that are on their way to it, as often as they are sent.
    func tellTraces() {
        followed.removeAll { client.isAnswered(batch: $0.batch) }
        guard let leader = client.leader else { return }
        for place in followed.indices
        where followed[place].epoch != client.epoch && client.isSent(batch: followed[place].batch) {
            broker.post(.trace(followed[place].trace, in: group), to: GatewayID(node: leader, shard: 0))
            followed[place].epoch = client.epoch
        }
    }
}
