import PeerLink
import Primitives
import QueueClient
import QueueHost
import QuorumQueue
import Replication
import Topology

/// A client on node 1 with one session at one queue.
final class ToyClient {
    var client: QueueClient
    let session: SessionID
    private(set) var isGone = false
    /// The IDs of the status requests that were answered.
    private(set) var answered: [UInt64] = []
    private let nodes: ToyNodes

    init(_ queue: QueueRecord, _ nodes: ToyNodes, generation: UInt32 = 1) {
        self.nodes = nodes
        client = QueueClient(
            group: queue.group, gateway: GatewayID(node: NodeID(1), loop: 0), incarnation: Incarnation(1),
            generation: generation)
        session = client.openSession(number: UInt64(generation))
        let leader = nodes[1].leader(of: queue.group)
        client.leaderChanged(to: leader.node, term: leader.term)
        nodes.onLeaderMessage = { [unowned self] message, _, node in receive(message, from: node) }
    }

    private func receive(_ message: LeaderMessage, from node: NodeID) {
        var events: [QueueClientEvent] = []
        client.receive(message, from: node, into: &events)
        for event in events {
            if case .queueGone = event { isGone = true }
            if case .status(let request, _, _, _) = event { answered.append(request) }
        }
    }

    func run() {
        var messages: [(NodeID, ClientMessage)] = []
        repeat {
            messages.removeAll()
            client.flush(into: &messages)
            for (node, message) in messages {
                nodes[1].queues.send(message, group: client.group, to: node, now: nodes.now)
            }
            nodes.runUntilIdle()
        } while !messages.isEmpty
    }

    func attach(_ number: UInt32 = 1) {
        _ = client.attach(session, consumer: number, options: ConsumerOptions(prefetch: 10))
        run()
    }

    func detach(_ number: UInt32 = 1) {
        _ = client.detach(session, consumer: number)
        run()
    }

    func purge() {
        _ = client.perform(session, .purge)
        run()
    }

    func publish(_ body: String) {
        _ = client.publish(session, length: body.utf8.count) {
            $0.copyBytes(from: body.utf8)
        }
        run()
    }
}
