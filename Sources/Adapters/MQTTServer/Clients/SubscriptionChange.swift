import Gateway
import Logging
import MQTT
import MQTTStore
import Primitives

/// Executes one SUBSCRIBE or UNSUBSCRIBE packet.
///
/// A SUBACK packet means that a message which is published afterwards, on any node, reaches the client. A clean
/// session is disconnected if it may have missed one.
final class SubscriptionChange {
    private struct AcceptedFilter {
        /// The position of its filter in the packet.
        let position: Int
        let subscription: MQTTSubscription
        let replaced: MQTTSubscription?
    }

    /// The memory that a session's filters may take while the node is short of memory.
    private static let filterMemoryUnderPressure = 16 << 10

    private let packet: Subscribe
    private let session: MQTTSession
    private let connection: MQTTConnection
    private let host: VirtualHostRouter
    private var codes: [ReasonCode] = []
    private var accepted: [AcceptedFilter] = []

    init(_ packet: Subscribe, _ session: MQTTSession) {
        self.packet = packet
        self.session = session
        connection = session.connection
        host = session.host
    }

    private func isStored(_ subscription: MQTTSubscription) -> Bool { session.isPersistent || subscription.isShared }

    private func answer(_ type: PacketType) {
        connection.reply { $0.writeSuback(type, packet.packetID, codes, session.version) }
    }

    // MARK: Subscribing

    func subscribe() {
        let options = host.gateway.configuration.mqtt
        var refusal: Refusal?
        var hasLogged: Bool = false
        for (position, subscription) in packet.subscriptions.enumerated() {
            do {
                try session.checkPermissions(for: subscription)
            } catch {
                if refusal?.isUnavailable != false { refusal = error }
                codes.append(MQTTError(error).code)
                continue
            }
            let replaced = session.subscriptions[subscription.filter]
            if replaced == nil, let reason = exceededLimit(for: subscription.filter) {
                if !hasLogged { log(reason) }
                hasLogged = true
                codes.append(.quotaExceeded)
                continue
            }
            session.set(subscription, for: subscription.filter)
            accepted.append(AcceptedFilter(position: position, subscription: subscription, replaced: replaced))
            codes.append(ReasonCode(subscription.options.qos.rawValue))
        }
        if let refusal, options.disconnectsUnauthorized {
            codes = codes.map { _ in MQTTError(refusal).code }
            answer(.suback)
            return connection.fail(MQTTError(refusal))
        }
        if let refusal { log(refusal.text) }
        guard !accepted.isEmpty else { return answer(.suback) }
        connection.begin(limit: host.gateway.configuration.operationTimeout)
        session.pauseDeliveries()
        guard !host.router.planted(.subackBeforeMesh) else { return updateStore() }
        let firstWantingRetained = accepted.first {
            !$0.subscription.isShared && $0.subscription.options.wantsRetained(isNew: $0.replaced == nil)
        }
        SubscriptionAnnouncement(
            for: session, retainedFilter: firstWantingRetained?.subscription.filter, done: updateStore
        ).start()
    }

    private func exceededLimit(for filter: Bytes) -> String? {
        let options = host.gateway.configuration.mqtt
        guard session.subscriptions.count < options.maxSubscriptions else {
            return "the client has \(options.maxSubscriptions) subscriptions"
        }
        let memory = session.filterMemory + MQTTSession.memory(of: filter)
        guard memory <= options.maxFilterMemory, session.filterLength + filter.count <= options.maxFilterLength else {
            return "the client's filters are too long or have too many levels"
        }
        return memory > SubscriptionChange.filterMemoryUnderPressure && host.gateway.isShortOfMemory
            ? "the node is short of memory" : nil
    }

    private func log(_ reason: String) {
        connection.gatewayConnection.log("subscription refused: \(reason)", level: .warning)
    }

    private func updateStore() {
        guard !connection.isClosed else { return }
        let storeBound = accepted.filter { isStored($0.subscription) }
        guard !storeBound.isEmpty else { return readRetained() }
        if !session.isInStore {
            session.openInStore(Connect(session.version, clientID: String(decoding: session.clientID)))
        }
        host.store.submit(.subscribe(connection: session.id, storeBound.map(\.subscription))) { [self] outcome in
            guard !connection.isClosed else { return }
            switch outcome {
            case .subscribed(let filterVersion, let retainedThrough):
                if retainedThrough > 0 { session.outbox.expectRetained(through: retainedThrough) }
                host.announceStoreFilters(version: filterVersion)
                let isRepeated = storeBound.allSatisfy { $0.replaced == $0.subscription }
                let wait = isRepeated ? host.router.mesh.afterBarrier : host.router.mesh.afterBarrierAndLossDetection
                wait { [self] in readRetained() }
            case .quotaExceeded:
                refuse(storeBound, "the MQTT store has no room for it, or cannot search or queue its retained messages")
                readRetained()
            default: session.closedByStore(.takenOver)
            }
        }
    }

    /// The store queues the retained messages for a persistent session. A clean session reads them itself.
    private func readRetained() {
        guard !connection.isClosed else { return }
        let wantingRetained = accepted.filter {
            !isStored($0.subscription) && $0.subscription.options.wantsRetained(isNew: $0.replaced == nil)
        }
        guard !wantingRetained.isEmpty else { return finish() }
        host.store.ask(.retained(wantingRetained.map(\.subscription.filter))) { [self] answer in
            guard !connection.isClosed else { return }
            switch answer {
            case .retained(let matches, _) where matches.isEmpty: break
            case .retained(let matches, let page) where session.outbox.hasCapacity(forRetained: matches.count):
                session.outbox.replay(matches, page, for: wantingRetained.map(\.subscription))
            case .retained, .tooManyRetained:
                refuse(wantingRetained, "its filters match or search too many retained messages")
            default: break
            }
            finish()
        }
    }

    private func refuse(_ refused: [AcceptedFilter], _ reason: String) {
        log(reason)
        for entry in refused.reversed() {
            session.set(entry.replaced, for: entry.subscription.filter)
            codes[entry.position] = .quotaExceeded
        }
    }

    private func finish() {
        guard !connection.isClosed else { return }
        answer(.suback)
        session.resumeDeliveries()
        connection.finish()
    }

    // MARK: Unsubscribing

    func unsubscribe() {
        var storeBound: [Bytes] = []
        for filter in packet.subscriptions.map(\.filter) {
            let existing = session.subscriptions[filter]
            codes.append(existing == nil ? .noSubscriptionExisted : .success)
            guard let existing else { continue }
            session.set(nil, for: filter)
            if isStored(existing) { storeBound.append(filter) }
        }
        guard !storeBound.isEmpty else { return answer(.unsuback) }
        connection.begin(limit: host.gateway.configuration.operationTimeout)
        host.store.submit(.unsubscribe(connection: session.id, storeBound)) { [self] outcome in
            guard outcome == .done else { return session.closedByStore(.takenOver) }
            answer(.unsuback)
            connection.finish()
        }
    }
}
