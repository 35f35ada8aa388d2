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

    /// What a session, or a shared subscription, has got and must get.
    private struct Subscriber {
        var filters: [String] = []
        var isPersistent = false
        var received: Set<Message> = []
        var owed: Set<Message> = []
        var packetIDs: [Message: UInt16] = [:]
        var highest: [String: UInt64] = [:]
        /// A clean session is owed the messages that are published from this count on; nil if it is owed none.
        var owedFrom: UInt64?
        /// The retained messages that had been acknowledged when it subscribed.
        var retained: [String: UInt64] = [:]
    }

    private unowned let simulation: Simulation
    private var subscribers: [String: Subscriber] = [:]
    private var lastNumbers: [String: UInt64] = [:]
    /// Counts the messages of all publishers. Those that were published without a fault in sight have their count here.
    private var published: UInt64 = 0
    private var calmMessages: [Message: UInt64] = [:]
    private var lastRetained: [String: UInt64] = [:]
    /// The wills that DISCONNECT has cancelled. They are true once that is certain to have reached the store.
    private var cancelledWills: [Message: Bool] = [:]

    init(_ simulation: Simulation) { self.simulation = simulation }

    /// A run that may lose committed entries promises nothing to its clients.
    var isComparable: Bool { !simulation.plan.disks.losesEntries && !simulation.options.losesRecords }

    /// Whether the nodes are undisturbed, and their gateways have had time to find each other after a lost link.
    private var isCalm: Bool {
        guard simulation.isUndisturbed else { return false }
        let since = Instant(nanoseconds: simulation.now.nanoseconds - Interval.seconds(1).nanoseconds)
        return simulation.processes.allSatisfy { one in
            one.peers.allSatisfy { simulation.network.isCalm(one.node, $0, since: since) }
        }
    }

    private func fail(_ invariant: String, _ detail: String) {
        if isComparable { simulation.fail(invariant, detail) }
    }

    /// The members of a shared subscription count as one subscriber.
    private func key(_ habits: MQTTApplication.Habits) -> String {
        habits.subscriptions.first { $0.filter.hasPrefix("$share/") }?.filter ?? habits.name
    }

    private func wants(_ subscriber: Subscriber, _ topic: String) -> Bool {
        subscriber.filters.contains { filter in
            Topic.pattern(of: Bytes(filter)).withUnsafeBytes { filter in
                Bytes(topic).withUnsafeBytes { Topic.matches(filter, $0) }
            }
        }
    }

    /// Runs a check a second from now, unless something is wrong with the cluster now or then.
    private func afterCalmSecond(_ check: @escaping () -> Void) {
        guard isCalm else { return }
        simulation.scheduler.after(.seconds(1)) { [unowned self] in if isCalm { check() } }
    }

    // MARK: Sessions

    func connected(_ habits: MQTTApplication.Habits, hadSession: Bool, isPresent: Bool) {
        guard isPresent ? !habits.isPersistent : hadSession else { return }
        fail("MQTT sessions", "\(habits.name) is told that its session is \(isPresent ? "present" : "gone")")
    }

    /// A client has a new connection, so the broker must close its earlier ones.
    func expectClosed(_ sockets: [SimulatedSocket], of name: String) {
        guard sockets.contains(where: \.isConnected) else { return }
        simulation.coverage.add(.mqttTakeover)
        afterCalmSecond { [unowned self] in
            if sockets.contains(where: \.isConnected) { fail("one MQTT connection", "\(name) has two connections") }
        }
    }

    func subscribing(_ habits: MQTTApplication.Habits) {
        guard !habits.isPersistent else { return }
        subscribers[habits.name] = Subscriber(
            filters: habits.subscriptions.map(\.filter), owedFrom: isCalm ? .max : nil,
            retained: lastRetained)
    }

    func subscribed(_ habits: MQTTApplication.Habits) {
        guard !habits.isPersistent else {
            // A topic below `news/` is used only after its SUBACK packet.
            let filters = habits.followsNews ? ["news/#"] : habits.subscriptions.map(\.filter)
            subscribers[key(habits), default: Subscriber()].filters = filters
            subscribers[key(habits)]?.isPersistent = true
            return
        }
        guard var subscriber = subscribers[habits.name] else { return }
        subscriber.owedFrom = subscriber.owedFrom != nil && isCalm ? published : nil
        subscriber.retained = subscriber.retained.filter { wants(subscriber, $0.key) }
        subscribers[habits.name] = subscriber
    }

    func sessionEnded(_ name: String) { subscribers[name] = nil }

    // MARK: Messages

    /// Returns the number of a new message.
    func published(on topic: String) -> UInt64 {
        let number = lastNumbers[topic, default: 0] + 1
        lastNumbers[topic] = number
        if isCalm { calmMessages[Message(topic: topic, number: number)] = published }
        published += 1
        return number
    }

    func acknowledged(_ number: UInt64, on topic: String, isRetained: Bool) {
        let message = Message(topic: topic, number: number)
        if isRetained { lastRetained[topic] = max(lastRetained[topic] ?? 0, number) }
        // Between nodes that cannot reach each other, messages for clean sessions wait in the sender's memory.
        let count = isCalm ? calmMessages.removeValue(forKey: message) : nil
        owe(message) { subscriber in
            subscriber.isPersistent || count.map { $0 >= subscriber.owedFrom ?? .max } ?? false
        }
    }

    private func owe(_ message: Message, to isOwed: (Subscriber) -> Bool) {
        let names = subscribers.filter {
            isOwed($0.value) && wants($0.value, message.topic) && !$0.value.received.contains(message)
        }
        for name in Array(names.keys) { subscribers[name]?.owed.insert(message) }
    }

    /// A PUBLISH packet has arrived, which the client may recognize as a repetition.
    func arrived(_ delivery: Delivery, at habits: MQTTApplication.Habits) {
        guard habits.isPersistent, key(habits) == habits.name, delivery.qos == .exactlyOnce else { return }
        let message = Message(topic: delivery.topic, number: delivery.number)
        let earlier = subscribers[habits.name, default: Subscriber()].packetIDs.updateValue(
            delivery.packetID, forKey: message)
        guard let earlier, delivery.isDuplicate, earlier != delivery.packetID else { return }
        fail(
            "MQTT packet identifiers", "\(habits.name) got \(message) as \(earlier), and again as \(delivery.packetID)")
    }

    func delivered(_ delivery: Delivery, to habits: MQTTApplication.Habits) {
        let (name, message) = (key(habits), Message(topic: delivery.topic, number: delivery.number))
        var subscriber = subscribers.removeValue(forKey: name) ?? Subscriber()
        defer { subscribers[name] = subscriber }
        simulation.coverage.add(delivery.topic.hasPrefix("wills/") ? .mqttWill : .mqttDelivery)
        let least = subscriber.retained.removeValue(forKey: message.topic) ?? 0
        guard !delivery.isRetained else {
            simulation.coverage.add(.mqttRetained)
            if message.number < least { fail("MQTT retained messages", "\(name) got \(message) instead of \(least)") }
            return
        }
        subscriber.owed.remove(message)
        let isNew = subscriber.received.insert(message).inserted
        if cancelledWills[message] == true { fail("MQTT wills", "\(message) was published after a DISCONNECT packet") }
        if !subscriber.isPersistent,
            let skipped = subscriber.owed.filter({ $0.topic == message.topic && $0 < message }).min()
        {
            fail("MQTT subscriptions", "\(name) did not get \(skipped), which was published after its SUBACK")
        }
        guard delivery.qos == .exactlyOnce else { return }
        guard isNew else { return fail("MQTT QoS 2", "\(name) got \(message) twice") }
        guard !message.topic.hasPrefix("wills/") else { return }
        if let highest = subscriber.highest.updateValue(message.number, forKey: message.topic), highest > message.number
        {
            fail("MQTT order", "\(name) got \(message) after \(highest)")
        }
    }

    // MARK: Wills

    func cancelledWill(_ connection: UInt64, of name: String) {
        let will = Message(topic: "wills/\(name)", number: connection)
        cancelledWills[will] = false
        afterCalmSecond { [unowned self] in
            cancelledWills[will] = true
            guard subscribers.values.contains(where: { $0.received.contains(will) }) else { return }
            fail("MQTT wills", "\(will) was published after a DISCONNECT packet")
        }
    }

    func endedWithWill(_ connection: UInt64, of name: String) {
        let will = Message(topic: "wills/\(name)", number: connection)
        if cancelledWills[will] == nil { owe(will, to: \.isPersistent) }
    }

    // MARK: The final phase

    /// A message that has not arrived, and the invariant that fails if it never does.
    var missing: (invariant: String, detail: String)? {
        guard isComparable else { return nil }
        for (name, subscriber) in subscribers.sorted(by: { $0.key < $1.key }) {
            if let topic = subscriber.retained.keys.min() {
                return ("MQTT retained messages", "\(name) did not get the retained message of \(topic)")
            }
            guard let message = subscriber.owed.min() else { continue }
            let invariant =
                message.topic.hasPrefix("wills/")
                ? "MQTT wills" : subscriber.isPersistent ? "MQTT loses nothing" : "MQTT subscriptions"
            return (invariant, "\(name) did not get \(message)")
        }
        return nil
    }
}
