import Gateway
import MQTT
import MQTTStore
import Primitives
import Topology

/// Forwards the wills that a store has published to the subscribers that the store does not serve: clean sessions and
/// queues. The main event loop of the store's leader does this, and the store keeps each will until it is done.
final class WillForwarder {
    /// The longest time between two questions whether a will has been forwarded.
    private static let longestPause = Interval.milliseconds(250)

    private unowned let host: VirtualHostRouter
    private var waiting: [(delivery: StoreDelivery, message: MQTTMessage)] = []
    /// The last will that has arrived. A leader sends the unfinished ones again after each attachment.
    private var last: (store: GroupID, number: UInt64)?
    private var isPreparing = false

    init(_ host: VirtualHostRouter) { self.host = host }

    /// Calls `done` once the wills of the client's earlier connections have been forwarded, by whichever gateway. It is
    /// not called if the connection closes first.
    func whenForwarded(for session: MQTTSession, pause: Interval = .milliseconds(2), _ done: @escaping () -> Void) {
        guard !session.connection.isClosed else { return }
        guard host.broker.node.topology.isEnabled(.mqttStore2), !host.router.planted(.acceptsBeforeWill) else {
            return done()
        }
        session.host.store.ask(.hasPendingWill(clientID: session.clientID)) { [self] answer in
            guard answer == .hasPendingWill(true) else { return done() }
            host.broker.node.schedule(after: pause) { [self] in
                whenForwarded(for: session, pause: min(pause + pause, WillForwarder.longestPause), done)
            }
        }
    }

    func take(_ delivery: StoreDelivery, _ message: MQTTMessage) {
        guard let store = host.store.group else { return }
        if last?.store != store { waiting = [] } else if delivery.number <= last?.number ?? 0 { return }
        last = (store, delivery.number)
        waiting.append((delivery, message))
        prepare()
    }

    /// A node that has just started may lead the store before it knows all bindings and subscribers.
    private func prepare() {
        guard !isPreparing, !waiting.isEmpty, let store = last?.store else { return }
        isPreparing = true
        let count = waiting.count
        host.broker.confirmMetadata { [self, host] isCurrent in
            host.router.mesh.whenKnown { [self] in
                guard host.store.group == store else { return finish(store: store, count: 0) }
                guard isCurrent else {
                    return host.broker.node.schedule(after: .milliseconds(100)) { [self, host] in
                        withExtendedLifetime(host) { finish(store: store, count: 0) }
                    }
                }
                finish(store: store, count: count)
            }
        }
    }

    private func finish(store: GroupID, count: Int) {
        if host.store.group != last?.store { waiting = [] }
        let ready = waiting.prefix(count)
        waiting.removeFirst(ready.count)
        for (delivery, message) in ready { forward(message, delivery, of: store) }
        isPreparing = false
        prepare()
    }

    private func forward(_ message: MQTTMessage, _ delivery: StoreDelivery, of store: GroupID) {
        let confirmation = Confirmation { [self, host] outcome in
            guard host.store.group == store else { return }
            // Another queue may have replaced a deleted one. The other targets drop the repetition by its origin.
            guard outcome != .refused(.queueDeleted) else { return forward(message, delivery, of: store) }
            host.store.submit(.acknowledge(connection: StoreCommand.noConnection, number: delivery.number))
        }
        let targets = host.targets(of: message)
        let route = try? host.route(message, targets, for: nil)
        let origin = MessageOrigin(store: store, session: StoredSession.wills, number: delivery.number)
        host.forward(message, to: targets, route, from: nil, origin: origin, confirmation)
        confirmation.seal()
    }
}
