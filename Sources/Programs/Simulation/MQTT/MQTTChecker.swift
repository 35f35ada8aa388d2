import MQTT
import Primitives

/// The invariants of MQTT, as its clients see them. Each publisher numbers the messages of its own topic.
final class MQTTChecker {
    struct Delivery {
        let topic: String
        let number: UInt64
        let qos: QoS
        let packetID: UInt16
        let isDuplicate: Bool
        let isRetained: Bool
    }

    private struct Message: Hashable, Comparable {
        let topic: String
        let number: UInt64

        static func < (a: Message, b: Message) -> Bool { (a.topic, a.number) < (b.topic, b.number) }
    }

    /// The messages that a session or a shared subscription has received, and those that it must receive.
    private struct Subscriber {
        var filters: [String] = []
        var isPersistent = false
        var received: Set<Message> = []
        var expected: Set<Message> = []
        var packetIDs: [Message: UInt16] = [:]
        var highestReceived: [String: UInt64] = [:]
        /// The subscriber must get the messages from this `Publication.position` on.
        var expectedFrom = UInt64.max
        var wasStableAtSubscribe = false
        /// The expected messages that no fault can have delayed, so that no later message may overtake them.
        var mustNotBeOvertaken: Set<Message> = []
        /// The retained messages that had been acknowledged when the client subscribed.
        var retained: [String: UInt64] = [:]
        /// The newest received message of each topic, retained or not.
        var values: [String: UInt64] = [:]
        /// The received retained messages, until a newer message of their topic follows.
        var receivedRetained: [String: UInt64] = [:]
        /// The latest connection from which a message has arrived, for each publisher with a will.
        var connections: [String: UInt64] = [:]
    }

    private struct Publication {
        /// The number of earlier messages of all clients.
        let position: UInt64
        let isStable: Bool
        /// The number of the publisher's connection, if that has a will.
        var connection: UInt64?
        var isAcknowledged = false
        /// A subscriber that got the previous message as retained, and then skipped this one.
        var skippedBy: String?
    }

    private unowned let simulation: Simulation
    private var subscribers: [String: Subscriber] = [:]
    private var lastNumbers: [String: UInt64] = [:]
    /// Counts the messages and wills of all clients.
    private var published: UInt64 = 0
    private var publications: [Message: Publication] = [:]
    private var lastRetained: [String: UInt64] = [:]
    /// The wills that DISCONNECT has cancelled. The value is true once the MQTT store must know of that.
    private var cancelledWills: [Message: Bool] = [:]
    /// The wills of the connections that got their CONNACK packet and have ended.
    private var dueWills: Set<Message> = []
    /// A scenario sets this while its only fault is a cut peer link, which clients must not notice.
    var isOnePeerLinkCut = false

    init(_ simulation: Simulation) { self.simulation = simulation }

    /// Whether the checks apply. They do not in a run that may lose committed entries.
    var isEnabled: Bool { !simulation.plan.disks.losesEntries && !simulation.options.losesRecords }

    /// Whether the nodes are undisturbed, and their gateways have had time to reconnect after a lost peer link.
    private var isStable: Bool {
        guard !isOnePeerLinkCut else { return true }
        guard simulation.isUndisturbed else { return false }
        let since = Instant(nanoseconds: simulation.now.nanoseconds - Interval.seconds(1).nanoseconds)
        return simulation.processes.allSatisfy { process in
            process.peers.allSatisfy { simulation.network.isStable(process.node, $0, since: since) }
        }
    }

    private func fail(_ invariant: String, _ detail: String) {
        if isEnabled { simulation.fail(invariant, detail) }
    }

    /// The members of a shared subscription count as one subscriber.
    private func key(_ profile: MQTTApplication.WorkloadProfile) -> String {
        profile.subscriptions.first { $0.filter.hasPrefix("$share/") }?.filter ?? profile.name
    }

    private func matches(_ subscriber: Subscriber, _ topic: String) -> Bool {
        subscriber.filters.contains { filter in
            Topic.pattern(of: Bytes(filter)).withUnsafeBytes { filter in
                Bytes(topic).withUnsafeBytes { Topic.matches(filter, $0) }
            }
        }
    }

    /// Runs a check in one second, unless the cluster has a fault now or then.
    private func afterStableSecond(_ check: @escaping () -> Void) {
        guard isStable else { return }
        simulation.scheduler.after(.seconds(1)) { [unowned self] in if isStable { check() } }
    }

    // MARK: Sessions

    func connected(_ profile: MQTTApplication.WorkloadProfile, hadSession: Bool, isPresent: Bool) {
        guard isPresent ? !profile.isPersistent : hadSession else { return }
        fail("MQTT sessions", "\(profile.name) is told that its session is \(isPresent ? "present" : "gone")")
    }

    /// Checks that the broker closes a client's earlier connections, once the client has a new one.
    func expectClosed(_ sockets: [SimulatedSocket], of name: String) {
        guard sockets.contains(where: \.isConnected) else { return }
        simulation.coverage.add(.mqttTakeover)
        afterStableSecond { [unowned self] in
            if sockets.contains(where: \.isConnected) { fail("one MQTT connection", "\(name) has two connections") }
        }
    }

    func subscribing(_ profile: MQTTApplication.WorkloadProfile) {
        guard !profile.isPersistent else { return }
        subscribers[profile.name] = Subscriber(
            filters: profile.subscriptions.map(\.filter), wasStableAtSubscribe: isStable, retained: lastRetained)
    }

    func subscribed(_ profile: MQTTApplication.WorkloadProfile) {
        guard !profile.isPersistent else {
            // A topic below `news/` is used only after its SUBACK packet.
            let filters = profile.followsNews ? ["news/#"] : profile.subscriptions.map(\.filter)
            var subscriber = subscribers.removeValue(forKey: key(profile)) ?? Subscriber()
            subscriber.filters = filters
            subscriber.isPersistent = true
            subscriber.expectedFrom = min(subscriber.expectedFrom, profile.expires ? published : 0)
            subscribers[key(profile)] = subscriber
            return
        }
        guard var subscriber = subscribers[profile.name] else { return }
        subscriber.expectedFrom = published
        if !isStable { subscriber.wasStableAtSubscribe = false }
        subscriber.retained = subscriber.retained.filter { matches(subscriber, $0.key) }
        subscribers[profile.name] = subscriber
    }

    func sessionEnded(_ name: String) { subscribers[name] = nil }

    func resumedExpiringSession() {
        if subscribers[MQTTWorkload.expiringClientID]?.expected.isEmpty == false {
            simulation.coverage.add(.mqttKeptUntilExpiry)
        }
    }

    // MARK: Messages

    /// Returns the number of a new message.
    ///
    /// - Parameter connection: the number of the publisher's connection, if it has a will.
    func published(on topic: String, connection: UInt64?) -> UInt64 {
        let number = lastNumbers[topic, default: 0] + 1
        lastNumbers[topic] = number
        register(Message(topic: topic, number: number), connection: connection)
        return number
    }

    private func register(_ message: Message, connection: UInt64?) {
        publications[message] = Publication(position: published, isStable: isStable, connection: connection)
        published += 1
    }

    func acknowledged(_ number: UInt64, on topic: String, isRetained: Bool) {
        let message = Message(topic: topic, number: number)
        if isRetained { lastRetained[topic] = max(lastRetained[topic] ?? 0, number) }
        publications[message]?.isAcknowledged = true
        checkNotSkipped(message)
        expect(message, isUrgent: publications[message]?.isStable == true && isStable)
    }

    private func expect(_ message: Message, isUrgent: Bool) {
        guard let position = publications[message]?.position else { return }
        let names = subscribers.filter {
            position >= $0.value.expectedFrom && matches($0.value, message.topic)
                && !$0.value.received.contains(message)
        }
        for name in Array(names.keys) {
            subscribers[name]?.expected.insert(message)
            if isUrgent && subscribers[name]?.wasStableAtSubscribe == true {
                subscribers[name]?.mustNotBeOvertaken.insert(message)
            }
        }
    }

    /// Checks that a resent QoS 2 PUBLISH packet has its original packet identifier.
    func arrived(_ delivery: Delivery, at profile: MQTTApplication.WorkloadProfile) {
        guard profile.isPersistent, key(profile) == profile.name, delivery.qos == .exactlyOnce else { return }
        let message = Message(topic: delivery.topic, number: delivery.number)
        let earlierPacketID = subscribers[profile.name, default: Subscriber()].packetIDs.updateValue(
            delivery.packetID, forKey: message)
        guard let earlierPacketID, delivery.isDuplicate, earlierPacketID != delivery.packetID else { return }
        fail(
            "MQTT packet identifiers",
            "\(profile.name) got \(message) as \(earlierPacketID), and again as \(delivery.packetID)"
        )
    }

    /// - Parameter isConnected: false if the broker has closed the connection after this message.
    func delivered(_ delivery: Delivery, to profile: MQTTApplication.WorkloadProfile, isConnected: Bool) {
        let name = key(profile)
        let message = Message(topic: delivery.topic, number: delivery.number)
        var subscriber = subscribers.removeValue(forKey: name) ?? Subscriber()
        defer { subscribers[name] = subscriber }
        simulation.coverage.add(delivery.topic.hasPrefix("wills/") ? .mqttWill : .mqttDelivery)
        let minimumRetained = subscriber.retained.removeValue(forKey: message.topic) ?? 0
        subscriber.values[message.topic] = max(subscriber.values[message.topic] ?? 0, message.number)
        if profile.racesUpdates { followRetained(message, isRetained: delivery.isRetained, name, &subscriber) }
        guard !delivery.isRetained else {
            simulation.coverage.add(.mqttRetained)
            if message.number < minimumRetained {
                fail("MQTT retained messages", "\(name) got \(message) instead of \(minimumRetained)")
            }
            return
        }
        subscriber.expected.remove(message)
        let isNew = subscriber.received.insert(message).inserted
        if cancelledWills[message] == true { fail("MQTT wills", "\(message) was published after a DISCONNECT packet") }
        subscriber.mustNotBeOvertaken.remove(message)
        if isNew { checkOrderOfWill(message, name, &subscriber) }
        if !subscriber.isPersistent && !message.topic.hasPrefix("wills/") {
            checkForGap(before: message, name, subscriber, isConnected: isConnected)
        }
        guard delivery.qos == .exactlyOnce else { return }
        guard isNew else { return fail("MQTT QoS 2", "\(name) got \(message) twice") }
        guard !message.topic.hasPrefix("wills/") else { return }
        if let highestReceived = subscriber.highestReceived.updateValue(message.number, forKey: message.topic),
            highestReceived > message.number
        {
            fail("MQTT order", "\(name) got \(message) after \(highestReceived)")
        }
    }

    /// Checks for skipped messages. During a fault, the disconnection that permits a gap may follow later messages.
    private func checkForGap(before message: Message, _ name: String, _ subscriber: Subscriber, isConnected: Bool) {
        let skipped = subscriber.expected.filter { $0.topic == message.topic && $0 < message }
        guard let first = skipped.min(),
            !skipped.isDisjoint(with: subscriber.mustNotBeOvertaken) || isConnected && isStable
        else {
            return
        }
        fail("MQTT subscriptions", "\(name) did not get \(first), which was published after its SUBACK")
    }

    // MARK: Retained messages

    /// Checks that a subscriber gets the successor of its retained message. Otherwise it would have kept an outdated
    /// value if the publisher had stopped there.
    private func followRetained(_ message: Message, isRetained: Bool, _ name: String, _ subscriber: inout Subscriber) {
        guard !isRetained else {
            subscriber.receivedRetained[message.topic] = message.number
            return
        }
        guard let receivedRetained = subscriber.receivedRetained[message.topic], message.number > receivedRetained
        else { return }
        subscriber.receivedRetained[message.topic] = nil
        simulation.coverage.add(.mqttRetainedReplaced)
        let next = Message(topic: message.topic, number: receivedRetained + 1)
        guard message != next else { return }
        publications[next]?.skippedBy = name
        checkNotSkipped(next)
    }

    private func checkNotSkipped(_ message: Message) {
        guard let publication = publications[message], publication.isAcknowledged, let name = publication.skippedBy
        else { return }
        fail("MQTT retained messages", "\(name) got the retained value before \(message), but never that one")
    }

    // MARK: Wills

    func registeredWill(_ connection: UInt64, of name: String) {
        register(Message(topic: "wills/\(name)", number: connection), connection: nil)
    }

    /// Checks that a will does not follow a message of the client's next connection. Its topic is the client's name.
    private func checkOrderOfWill(_ message: Message, _ name: String, _ subscriber: inout Subscriber) {
        if let connection = publications[message]?.connection {
            subscriber.connections[message.topic] = max(subscriber.connections[message.topic] ?? 0, connection)
        }
        guard dueWills.contains(message),
            let latest = subscriber.connections[String(message.topic.dropFirst("wills/".count))],
            latest > message.number
        else { return }
        fail("MQTT will order", "\(name) got \(message) after a message of connection \(latest)")
    }

    func cancelledWill(_ connection: UInt64, of name: String) {
        let will = Message(topic: "wills/\(name)", number: connection)
        cancelledWills[will] = false
        afterStableSecond { [unowned self] in
            cancelledWills[will] = true
            guard subscribers.values.contains(where: { $0.received.contains(will) }) else { return }
            fail("MQTT wills", "\(will) was published after a DISCONNECT packet")
        }
    }

    func endedWithWill(_ connection: UInt64, of name: String) {
        let will = Message(topic: "wills/\(name)", number: connection)
        dueWills.insert(will)
        if cancelledWills[will] == nil { expect(will, isUrgent: false) }
    }

    // MARK: The final phase

    /// A message that has not arrived, and the invariant that fails if it never does.
    var missing: (invariant: String, detail: String)? {
        guard isEnabled else { return nil }
        for (name, subscriber) in subscribers.sorted(by: { $0.key < $1.key }) {
            if let topic = subscriber.retained.keys.min() {
                return ("MQTT retained messages", "\(name) did not get the retained message of \(topic)")
            }
            guard let message = subscriber.expected.min() else {
                let outdatedTopics = lastRetained.filter {
                    matches(subscriber, $0.key) && subscriber.values[$0.key] ?? 0 < $0.value
                }
                guard !subscriber.isPersistent, let topic = outdatedTopics.keys.min() else { continue }
                return ("MQTT retained messages", "\(name) ends with an outdated value of \(topic)")
            }
            let invariant =
                message.topic.hasPrefix("wills/")
                ? "MQTT wills" : subscriber.isPersistent ? "MQTT loses nothing" : "MQTT subscriptions"
            return (invariant, "\(name) did not get \(message)")
        }
        return nil
    }
}
