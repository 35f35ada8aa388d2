import Primitives
import QueueClient
import Topology

struct PendingTrace {
    let trace: String
    let batch: UInt64
    /// The queue client's epoch when the leader was last notified of the trace; nil until then.
    var epoch: UInt64?
}

// Notifies the queue's leader of traced messages, so that it can trace their log entries.
extension QueueHandle {
    /// Marks the most recently published message as traced.
    func trackTrace(_ trace: String) {
        guard !client.isGone else { return }
        pendingTraces.append(PendingTrace(trace: trace, batch: client.openBatch))
    }

    /// Notifies the leader of traced messages that have been sent, and again when they are resent in a new epoch.
    func reportTraces() {
        pendingTraces.removeAll { client.isAnswered(batch: $0.batch) }
        guard let leader = client.leader else { return }
        for index in pendingTraces.indices
        where pendingTraces[index].epoch != client.epoch && client.isSent(batch: pendingTraces[index].batch) {
            gateway.messaging.post(.trace(pendingTraces[index].trace, in: group), to: GatewayID(node: leader, loop: 0))
            pendingTraces[index].epoch = client.epoch
        }
    }
}
