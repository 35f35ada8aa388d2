import MQTT
import Primitives

/// An MQTT client that follows the specification. It keeps its session state, and reconnects to any node. It drops its
/// connections at random, before and after every kind of packet.
final class MQTTApplication {
    struct WorkloadProfile {
        var name: String
        var isPersistent = true
        /// The QoS with which the client publishes to the topic of its own name.
        var publishes: QoS?
        var retains = false
        var subscriptions: [(filter: String, qos: QoS)] = []
        /// Without retained messages, a clean session's SUBACK waits only for the other nodes.
        var wantsRetained = true
        var hasWill = false
        /// Whether the client keeps subscribing to the next topic below `news/`, or publishes to the latest one.
        var followsNews = false
        /// Whether the client never drops a connection that the broker has accepted.
        var isSteady = false
        /// Whether each connection publishes to a new topic, so that a topic's messages have one order.
        var hasTopicPerConnection = false
        /// Whether the client joins the steady subscriber's node, and subscribes as a retained message is published.
        var racesUpdates = false
        /// Whether the client's persistent session expires. The client sometimes stays away for longer than that.
        var expires = false
    }

    private struct Outgoing {
        let packetID: UInt16
        let topic: String
        let number: UInt64
        var isReleased = false
    }

    private unowned let workload: MQTTWorkload
    private unowned let simulation: Simulation
    let profile: WorkloadProfile
    private var random: SeededRandom
    private(set) var connection: SimulatedMQTTConnection?
    private var abandonedConnections: [SimulatedMQTTConnection] = []
    private var connectionNumber: UInt64 = 0
    private var hasSession = false
    private(set) var isSubscribed = false
    private var awaitsNews = false
    private var hasSentSubscribe = false
    private var assignedNode: NodeID?
    private var sleepsUntil = Instant.zero
    /// How often the session had expired when the last CONNACK packet arrived.
    private var expiries = 0
    private var outgoing: [Outgoing] = []
    private var lastPacketID: UInt16 = 0
    /// The QoS 2 deliveries without PUBREL.
    private var unreleasedPacketIDs: Set<UInt16> = []

    init(_ profile: WorkloadProfile, _ workload: MQTTWorkload, _ simulation: Simulation, seed: UInt64) {
        self.profile = profile
        self.workload = workload
        self.simulation = simulation
        random = SeededRandom(seed: seed)
    }

    private var checker: MQTTChecker { workload.checker }

    private func log(_ event: @autoclosure () -> String) {
        simulation.trace.log(
            "MQTT \(profile.name) on \(connection.map { "\($0.process.node)" } ?? "no node") \(event())")
    }

    var unfinishedWork: String? {
        guard connection?.isAccepted == true else { return "\(profile.name) is not connected" }
        guard isSubscribed || profile.subscriptions.isEmpty else { return "\(profile.name) is not subscribed" }
        return outgoing.isEmpty ? nil : "\(profile.name) has \(outgoing.count) unacknowledged messages"
    }

    func start() {
        simulation.scheduler.after(.milliseconds(1 + random.next(below: 100))) { [unowned self] in
            start()
            guard let connection else { return connect() }
            guard connection.isAccepted || simulation.now - connection.openedAt < .seconds(2) else { return drop() }
            connection.process.loop(after: .zero) { [unowned self] in
                guard connection === self.connection, !mayDrop(connection, oddsFactor: 4) else { return }
                for _ in 0...random.next(below: 3) { publish() }
                subscribeToNews(on: connection)
                if simulation.isDraining { subscribe() }
                let disconnectsOften = profile.racesUpdates || profile.expires
                if disconnectsOften && isSubscribed && !simulation.isDraining && random.oneIn(8) { drop() }
            }
        }
    }

    // MARK: Connections

    func move(to node: NodeID) {
        assignedNode = node
        drop()
    }

    private func connect() {
        let processes = simulation.processes
        guard !processes.isEmpty, !profile.hasWill || workload.areSessionsSubscribed else { return }
        guard simulation.now >= sleepsUntil else { return }
        let preferredProcess =
            profile.racesUpdates ? workload.steadyConnection?.process : assignedNode.flatMap(simulation.process)
        let process = preferredProcess ?? random.pick(from: processes)
        process.loop(after: .zero) { [unowned self, unowned process] in
            // A session's version may change from one connection to the next.
            let version = profile.expires ? .v5 : MQTTVersion.allCases[Int(random.next(below: 3))]
            guard connection == nil, let socket = process.clients.openSocket(),
                let created = SimulatedMQTTConnection(socket, version, seed: random.next())
            else { return }
            connection = created
            connectionNumber += 1
            created.onPacket = { [unowned self, unowned created] packet throws(MQTTError) in
                try receive(packet, on: created)
            }
            created.onClose = { [unowned self] in drop() }
            var request = Connect(version, clientID: profile.name)
            // The other persistent sessions must get every message, even if the clocks jump by a year.
            request.sessionExpiry =
                profile.expires ? SleepingDevice.expirySeconds : profile.isPersistent ? Connect.neverExpires : 0
            request.cleanStart = !profile.isPersistent
            request.receiveMaximum = random.oneIn(2) ? .max : UInt16(1 + random.next(below: 8))
            if profile.hasWill {
                request.will = Will(message("wills/\(profile.name)", connectionNumber, .exactlyOnce))
                checker.registeredWill(connectionNumber, of: profile.name)
            }
            created.send { $0.writeConnect(request) }
        }
    }

    private func mayDrop(_ connection: SimulatedMQTTConnection, oddsFactor: UInt64 = 1) -> Bool {
        guard !simulation.isDraining, !profile.isSteady, random.oneIn(workload.stepsPerLoss * oddsFactor) else {
            return false
        }
        simulation.coverage.add(.mqttConnectionLost)
        let isOrderly = connection.isAccepted && random.oneIn(4)
        if isOrderly { connection.send { $0.writeDisconnect(.success, connection.version) } }
        if profile.hasWill && isOrderly { checker.cancelledWill(connectionNumber, of: profile.name) }
        drop(closes: isOrderly || random.oneIn(2))
        if random.oneIn(2) { connect() }
        return true
    }

    private func drop(closes: Bool = true) {
        log("drops its connection")
        guard let lostConnection = connection.take() else { return }
        lostConnection.giveUp(closes: closes)
        awaitsNews = false
        hasSentSubscribe = false
        if profile.expires {
            isSubscribed = false
            sleepsUntil = simulation.now + .milliseconds(random.next(below: 1_500))
        }
        abandonedConnections = abandonedConnections.filter(\.socket.isConnected) + [lostConnection]
        if profile.hasWill && lostConnection.isAccepted { checker.endedWithWill(connectionNumber, of: profile.name) }
        guard !profile.isPersistent else { return }
        outgoing = []
        unreleasedPacketIDs = []
        isSubscribed = false
        checker.sessionEnded(profile.name)
    }

    func crashed(_ process: SimulatedProcess) {
        if let connection, connection.process === process { connection.socket.read() }
        if connection?.process === process { drop(closes: false) }
        for connection in abandonedConnections where connection.process === process { connection.socket.disconnect() }
        abandonedConnections.removeAll { $0.process === process }
    }

    /// Every node has to learn of each new subscription before the next message for it.
    private func subscribeToNews(on connection: SimulatedMQTTConnection) {
        guard profile.followsNews, isSubscribed, connection.isAccepted, !awaitsNews, workload.lastNewsTopic < 900,
            !simulation.isDraining
        else { return }
        awaitsNews = true
        let next = MQTTSubscription(Bytes("news/\(workload.lastNewsTopic + 1)"), SubscriptionOptions(qos: .atLeastOnce))
        connection.send { $0.writeSubscribe(.subscribe, 1_001, [next], connection.version) }
    }

    // MARK: Publishing

    private func message(_ topic: String, _ number: UInt64, _ qos: QoS, retain: Bool = false) -> MQTTMessage {
        // The length depends on the number alone, so that a repetition is the same message.
        let payload = Bytes(String(number) + String(repeating: " ", count: Int(number * 37 % 200)))
        return Bytes(topic).withUnsafeBytes { topic in
            payload.withUnsafeBytes { MQTTMessage(topic: topic, qos: qos, retain: retain, payload: $0) }
        }
    }

    /// Publishes one message if the client is ready. Must be called on the event loop of the connection's process.
    func publish() {
        guard profile.publishes != nil, let connection, connection.isAccepted, outgoing.count < 20,
            !simulation.isDraining, workload.areSessionsSubscribed
        else { return }
        repeat { lastPacketID = lastPacketID % 32 + 1 } while outgoing.contains { $0.packetID == lastPacketID }
        let ownTopic = profile.hasTopicPerConnection ? "\(profile.name)/\(connectionNumber)" : profile.name
        let topic = profile.followsNews ? "news/\(workload.lastNewsTopic)" : ownTopic
        let number = checker.published(on: topic, connection: profile.hasWill ? connectionNumber : nil)
        let created = Outgoing(packetID: lastPacketID, topic: topic, number: number)
        if profile.hasTopicPerConnection { workload.retainedValueIsChanging() }
        outgoing.append(created)
        send(created, on: connection, isDuplicate: false)
        _ = mayDrop(connection)
    }

    private func send(_ item: Outgoing, on connection: SimulatedMQTTConnection, isDuplicate: Bool) {
        guard !item.isReleased else { return acknowledge(.pubrel, item.packetID, on: connection) }
        var header = PublishHeader(qos: profile.publishes ?? .atLeastOnce)
        header.packetID = item.packetID
        header.isDuplicate = isDuplicate
        header.retain = profile.retains
        log("publishes \(item.topic) \(item.number) as \(item.packetID)")
        let content = message(item.topic, item.number, header.qos, retain: profile.retains)
        connection.send { $0.writePublish(content, header, connection.version) }
    }

    private func acknowledge(_ type: PacketType, _ packetID: UInt16, on connection: SimulatedMQTTConnection) {
        connection.send { $0.writeAcknowledgement(type, packetID, .success, connection.version) }
    }

    // MARK: Packets

    private func receive(_ packet: Packet, on connection: SimulatedMQTTConnection) throws(MQTTError) {
        guard !mayDrop(connection) else { return }
        if packet.type == .connack || packet.type == .suback { log("gets \(packet.type.name)") }
        switch packet.type {
        case .connack: handleConnack(try Connack(packet, connection.version), connection)
        case .suback:
            guard try Suback(packet, connection.version).codes.allSatisfy({ !$0.isError }) else { return drop() }
            if awaitsNews {
                workload.lastNewsTopic += 1
            } else if !profile.expires || expiries == workload.model.expiringClientExpiry.expiries {
                checker.subscribed(profile)
            }
            isSubscribed = true
            awaitsNews = false
            workload.publishSoon()
        case .publish: handlePublish(try Publish(packet, connection.version, isFromServer: true), connection)
        case .pubrel:
            let packetID = try Acknowledgement(packet, connection.version).packetID
            unreleasedPacketIDs.remove(packetID)
            if !mayDrop(connection) { acknowledge(.pubcomp, packetID, on: connection) }
        case .puback, .pubrec, .pubcomp:
            handleAcknowledgement(try Acknowledgement(packet, connection.version), connection)
        case .disconnect: drop()
        default: throw .violation("unexpected \(packet.type.name)")
        }
        if connection === self.connection { _ = mayDrop(connection) }
    }

    private func handleConnack(_ answer: Connack, _ connection: SimulatedMQTTConnection) {
        guard answer.code == 0 else { return drop() }
        connection.isAccepted = true
        // MQTT 3.1 has no Session Present flag.
        if connection.version != .v31 && !profile.expires {
            checker.connected(profile, hadSession: hasSession, isPresent: answer.isSessionPresent)
        }
        hasSession = profile.isPersistent
        expiries = workload.model.expiringClientExpiry.expiries
        if profile.expires && answer.isSessionPresent { checker.resumedExpiringSession() }
        checker.expectClosed(abandonedConnections.map(\.socket), of: profile.name)
        if !outgoing.isEmpty { simulation.coverage.add(.mqttResent) }
        for item in outgoing { send(item, on: connection, isDuplicate: true) }
        if !profile.racesUpdates { subscribe() }
        // A device announces itself at once, which races with the will of its previous connection.
        if profile.hasWill { publish() }
    }

    func subscribeSoon() {
        guard let connection, connection.isAccepted, !hasSentSubscribe else { return }
        connection.process.loop(after: .microseconds(random.next(below: 2_000))) { [unowned self] in
            if connection === self.connection { subscribe() }
        }
    }

    private func subscribe() {
        guard let connection, connection.isAccepted, !isSubscribed, !hasSentSubscribe, !profile.subscriptions.isEmpty
        else { return }
        hasSentSubscribe = true
        checker.subscribing(profile)
        let subscriptions = profile.subscriptions.map { filter, qos in
            var options = SubscriptionOptions(qos: qos)
            // Before MQTT 5.0, the bits of this option are reserved.
            if !profile.wantsRetained && connection.version == .v5 { options.retainHandling = .never }
            return MQTTSubscription(Bytes(filter), options)
        }
        connection.send { $0.writeSubscribe(.subscribe, 1_000, subscriptions, connection.version) }
    }

    private func handleAcknowledgement(_ answer: Acknowledgement, _ connection: SimulatedMQTTConnection) {
        guard let index = outgoing.firstIndex(where: { $0.packetID == answer.packetID }) else {
            return simulation.fail("MQTT packets", "\(profile.name) got an unexpected \(answer.type.name)")
        }
        log("gets \(answer.type.name) \(answer.reason.rawValue) for \(outgoing[index].number)")
        if answer.type != .pubcomp && !answer.reason.isError {
            checker.acknowledged(outgoing[index].number, on: outgoing[index].topic, isRetained: profile.retains)
        }
        guard answer.type == .pubrec && !answer.reason.isError else {
            _ = outgoing.remove(at: index)
            return
        }
        outgoing[index].isReleased = true
        if !mayDrop(connection) { acknowledge(.pubrel, answer.packetID, on: connection) }
    }

    private func handlePublish(_ packet: Publish, _ connection: SimulatedMQTTConnection) {
        let delivery = MQTTChecker.Delivery(
            topic: String(decoding: packet.topic, as: UTF8.self),
            number: UInt64(String(decoding: packet.payload.prefix { $0 != 32 }, as: UTF8.self)) ?? 0, qos: packet.qos,
            packetID: packet.packetID, isDuplicate: packet.isDuplicate, isRetained: packet.retain)
        log("receives \(delivery.topic) \(delivery.number) as \(delivery.packetID)")
        checker.arrived(delivery, at: profile)
        if packet.qos != .exactlyOnce || unreleasedPacketIDs.insert(packet.packetID).inserted {
            checker.delivered(delivery, to: profile, isConnected: connection.socket.isConnected)
        }
        guard packet.qos != .atMostOnce, !mayDrop(connection) else { return }
        acknowledge(packet.qos == .atLeastOnce ? .puback : .pubrec, packet.packetID, on: connection)
    }
}
