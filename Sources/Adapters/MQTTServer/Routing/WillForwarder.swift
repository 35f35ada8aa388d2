import Gateway
import MQTT
import MQTTStore
import Primitives
import Topology

/// Forwards the wills that an MQTT store has published to the subscribers that the store does not serve: clean sessions
/// and queues. The main event loop of the store's leader does this, and the store keeps each will until it is
/// forwarded.
final class WillForwarder {
    /// How long CONNACK waits for a will to be forwarded, and the longest interval between two polls for that.
    private static let connackDelay = Interval.seconds(1)

    private unowned let host: VirtualHostRouter
    private var pendingWills: [(delivery: MQTTStoreDelivery, message: MQTTMessage)] = []
    /// The last will that has been forwarded. A leader sends the unfinished ones again after each attachment.
    private var lastForwarded: (store: GroupID, number: UInt64)?
    /// Counts the attachments to the store that have ended.
    private var detachmentCount = 0
    private var isPreparing = false

    init(_ host: VirtualHostRouter) { self.host = host }

    /// Calls `accept` once the wills of the client's earlier connections have been forwarded, by whichever gateway. If
    /// an unavailable queue delays that, the client is accepted anyway, and only its messages wait.
    func admit(_ session: MQTTSession, waited: Interval = .zero, _ accept: @escaping () -> Void) {
        guard !session.connection.isClosed else { return }
        guard !host.router.planted(.connackBeforeWill) else { return accept() }
        session.host.store.ask(.hasPendingWill(clientID: session.clientID)) { [self] answer in
            let isPending = answer == .hasPendingWill(true)
            let wasAccepted = session.awaitsEarlierWill
            session.awaitsEarlierWill = isPending && waited >= WillForwarder.connackDelay
            if !wasAccepted && (!isPending || session.awaitsEarlierWill) { accept() }
            guard isPending else { return }
            let pause = min(max(waited, .milliseconds(2)), WillForwarder.connackDelay)
            host.gateway.node.schedule(after: pause) { [self] in admit(session, waited: waited + pause, accept) }
        }
    }

    func handle(_ delivery: MQTTStoreDelivery, _ message: MQTTMessage) {
        guard lastForwarded?.store != host.store.group || delivery.number > lastForwarded?.number ?? 0 else { return }
        pendingWills.append((delivery, message))
        prepare()
    }

    /// Drops the waiting wills, which the next leader forwards. Sent later from here, they could follow a reconnect.
    func detached() {
        pendingWills = []
        detachmentCount += 1
    }

    /// A node that has just started may lead the store before it knows all bindings and subscribers. The read at the
    /// end shows that it has not been deposed in the meantime.
    private func prepare() {
        guard !isPreparing, !pendingWills.isEmpty else { return }
        isPreparing = true
        let count = pendingWills.count
        let before = detachmentCount
        host.gateway.confirmMetadata { [self, host] isCurrent in
            guard isCurrent else {
                return host.gateway.node.schedule(after: .milliseconds(100)) { [self, host] in
                    withExtendedLifetime(host) { finish(count: 0) }
                }
            }
            host.router.mesh.afterBarrier { [self] in
                host.store.ask(.hasSession(clientID: Bytes())) { [self] _ in
                    finish(count: detachmentCount == before ? count : 0)
                }
            }
        }
    }

    private func finish(count: Int) {
        let ready = pendingWills.prefix(count)
        pendingWills.removeFirst(ready.count)
        if let store = host.store.group {
            for (delivery, message) in ready {
                lastForwarded = (store, delivery.number)
                forward(message, delivery, of: store)
            }
        }
        isPreparing = false
        prepare()
    }

    private func forward(_ message: MQTTMessage, _ delivery: MQTTStoreDelivery, of store: GroupID) {
        let confirmation = Confirmation { [self, host] outcome in
            guard host.store.group == store else { return }
            // Retry, because another queue may have replaced the deleted one. Other targets deduplicate by the origin.
            guard outcome != .refused(.queueDeleted) else { return forward(message, delivery, of: store) }
            host.store.submit(.acknowledge(connection: MQTTStoreCommand.noConnection, number: delivery.number))
        }
        let targets = host.targets(of: message)
        let route = try? host.route(message, targets, for: nil)
        let origin = MessageOrigin(store: store, session: StoredSession.wills, number: delivery.number)
        host.forward(message, to: targets, route, from: nil, origin: origin, confirmation)
        announce(origin, confirmation)
        confirmation.seal()
    }

    /// Tells all gateways that the will was forwarded, so that they drop a late copy from an earlier leader.
    private func announce(_ origin: MessageOrigin, _ confirmation: Confirmation) {
        _ = host.router.forwarded.admit(origin)
        let mesh = host.router.mesh
        for peer in mesh.peers { mesh.send(.forwarded(origin), to: peer, isReliable: false) }
        confirmation.expect()
        mesh.afterBarrier { confirmation.answer(.unroutable) }
    }
}
