package import Gateway
import Primitives
import QuorumQueue
package import Topology

/// Finishes the overdue moves of the queues that this node leads. A queue reports a move again until it has ended.
package final class MoveFinisher: GatewayFeature {
    private struct Path: Hashable {
        let source: GroupID
        let destination: UInt64
    }

    private static let batchesPerDestination = 4

    /// The paths with a batch in flight. One batch per path keeps reports from piling up while a queue is down.
    private unowned let gateway: GatewayLoop
    private var busyPaths: Set<Path> = []

    package init(_ gateway: GatewayLoop) { self.gateway = gateway }

    package func handle(_ event: GatewayEvent) {
        if case .moveOverdue(let move, let source) = event { finish(move, from: source, on: gateway) }
    }

    package func topologyChanged(_ changes: [TopologyChange]) {}

    private func finish(_ move: OverdueMove, from source: GroupID, on gateway: GatewayLoop) {
        let target = move.order.destination
        let path = Path(source: source, destination: target)
        guard let record = gateway.node.topology.queue(group: source),
            busyPaths.count(where: { $0.destination == target }) < MoveFinisher.batchesPerDestination,
            busyPaths.insert(path).inserted
        else { return }
        let mover = MessageMover(gateway, from: record, in: move.status, move.order)
        let done = { [self] in _ = busyPaths.remove(path) }
        guard let destination = gateway.node.topology.queue(group: GroupID(target)) else {
            let moveIDs = move.messages.map { (id: $0.id, number: $0.number) }
            // The destination may be so new that this node's metadata lacks it.
            return gateway.confirmMetadata { isCurrent in
                guard isCurrent, gateway.node.topology.queue(group: GroupID(target)) == nil else { return done() }
                mover.end(moveIDs, areStored: moveIDs.map { _ in false }, nil) { _ in done() }
            }
        }
        gateway.queues.counts(of: destination) { answer in
            guard answer != .timeout else { return done() }
            let messages = move.messages.compactMap { overdueMessage in
                var message = MovingMessage(
                    overdueMessage.envelope, id: overdueMessage.id, delay: overdueMessage.delay, to: destination.name,
                    move.order.address)
                message?.number = overdueMessage.number
                return message
            }
            mover.forward(messages, floor: move.floor) { _ in done() }
        }
    }
}
