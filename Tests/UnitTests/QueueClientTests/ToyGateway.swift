import Primitives
import QueueClient
import QuorumQueue

/// The record of the messages that all gateways published and received.
struct Ledger {
    /// The deliveries of one message: `first` counts those without the redelivered flag, `redeliveries` the others.
    struct MessageHistory {
        var isConfirmed = false
        /// Whether the session closed before the message was confirmed, so that no confirm is expected.
        var isAbandoned = false
        var first = 0
        var redeliveries = 0
    }

    var records: [String: MessageHistory] = [:]
    /// The violations that were observed.
    var violations: [String] = []

    mutating func published(_ body: String) {
        if records.updateValue(MessageHistory(), forKey: body) != nil { violations.append("\(body) published twice") }
    }

    mutating func confirmed(_ body: String) {
        if records[body]?.isConfirmed ?? true { violations.append("\(body) confirmed twice") }
        records[body]?.isConfirmed = true
    }

    mutating func abandoned(_ body: String) { records[body]?.isAbandoned = true }

    mutating func delivered(_ body: String, redelivered: Bool) {
        if redelivered { records[body]?.redeliveries += 1 } else { records[body, default: MessageHistory()].first += 1 }
        if let record = records[body], record.first > 1 {
            violations.append("\(body) delivered \(record.first) times unflagged")
        }
    }
}

/// A gateway that generates a random load and checks the events that it receives.
final class ToyGateway {
    /// What the clients of this gateway do.
    enum ClientBehavior {
        /// Clients never requeue a message or close a session.
        case orderly
        /// Clients requeue messages, detach consumers and close sessions.
        case restless
    }

    private struct Consumer {
        var next: UInt64 = 1
        var unsettled: [UInt64] = []
        var isDetaching = false
        var attach: UInt64 = 0
        /// For each publisher, the number of the last message delivered without the redelivered flag.
        var lastNumberByPublisher: [String: Int] = [:]
    }

    private final class Session {
        let id: SessionID
        var applied: UInt64 = 0
        var published: [(sequence: UInt64, body: String)] = []
        var consumers: [UInt32: Consumer] = [0: Consumer()]
        var nextConsumer: UInt32 = 1
        var pendingGets: [UInt64] = []
        var counter = 0
        init(id: SessionID) { self.id = id }
    }

    let id: GatewayID
    var client: QueueClient
    private var sessions: [Session] = []
    private var closedSessions: Set<SessionID> = []
    private var nextSession: UInt64 = 1
    private let behavior: ClientBehavior

    init(node: NodeID, behavior: ClientBehavior) {
        id = GatewayID(node: node, loop: 0)
        client = QueueClient(group: group, gateway: id, incarnation: Incarnation(1))
        self.behavior = behavior
    }

    // MARK: Load

    /// Performs one random client action.
    func performRandomAction(_ random: inout SeededRandom, _ ledger: inout Ledger) {
        if sessions.isEmpty || (sessions.count < 4 && random.oneIn(40)) { open() }
        let session = sessions[Int(random.next(below: UInt64(sessions.count)))]
        switch random.next(below: 20) {
        case 0..<8: publish(session, count: 1 + Int(random.next(below: 6)), &ledger)
        case 8..<10 where session.consumers.count < 4: attach(session, prefetch: UInt32(1 + random.next(below: 30)))
        case 10: session.pendingGets.append(client.get(session.id, autoAck: false))
        case 11 where behavior == .restless: detach(session, &random)
        case 12 where behavior == .restless && random.oneIn(6): close(session, &ledger)
        default: settle(session, &random)
        }
    }

    /// Settles all deliveries and makes sure that every session has a consumer, so that the queue drains.
    func drain() {
        if sessions.isEmpty { open() }
        for session in sessions {
            if !session.consumers.contains(where: { $0.key != 0 && !$0.value.isDetaching }) {
                attach(session, prefetch: 10)
            }
            for number in session.consumers.keys.sorted() {
                for delivery in session.consumers[number]?.unsettled ?? [] {
                    client.settle(session.id, consumer: number, delivery...delivery)
                }
                session.consumers[number]?.unsettled = []
            }
        }
    }

    private func open() {
        sessions.append(Session(id: client.openSession(number: nextSession)))
        nextSession += 1
    }

    private func publish(_ session: Session, count: Int, _ ledger: inout Ledger) {
        guard !client.isBlocked else { return }
        for _ in 0..<count {
            session.counter += 1
            let body = "\(id.node.rawValue).\(session.id.number):\(session.counter)"
            let sequence = client.publish(session.id, length: body.utf8.count) { $0.copyBytes(from: body.utf8) }
            session.published.append((sequence, body))
            ledger.published(body)
        }
    }

    private func attach(_ session: Session, prefetch: UInt32) {
        let number = session.nextConsumer
        session.nextConsumer += 1
        let options = ConsumerOptions(prefetch: prefetch)
        session.consumers[number] = Consumer(attach: client.attach(session.id, consumer: number, options: options))
    }

    private func detach(_ session: Session, _ random: inout SeededRandom) {
        let attached = session.consumers.keys.filter { $0 != 0 && session.consumers[$0]?.isDetaching == false }.sorted()
        guard !attached.isEmpty else { return }
        let number = attached[Int(random.next(below: UInt64(attached.count)))]
        session.consumers[number]?.isDetaching = true
        client.detach(session.id, consumer: number)
    }

    private func close(_ session: Session, _ ledger: inout Ledger) {
        for (_, body) in session.published { ledger.abandoned(body) }
        client.closeSession(session.id)
        sessions.removeAll { $0 === session }
        closedSessions.insert(session.id)
    }

    private func settle(_ session: Session, _ random: inout SeededRandom) {
        for number in session.consumers.keys.sorted() {
            var stillUnsettled: [UInt64] = []
            for delivery in session.consumers[number]?.unsettled ?? [] {
                switch random.next(below: 10) {
                case 0..<2: stillUnsettled.append(delivery)
                case 2 where behavior == .restless:
                    client.return(
                        session.id, consumer: number, delivery...delivery, random.oneIn(2) ? .failed : .unused)
                default: client.settle(session.id, consumer: number, delivery...delivery)
                }
            }
            session.consumers[number]?.unsettled = stillUnsettled
        }
    }

    // MARK: Events

    func handle(_ event: QueueClientEvent, _ ledger: inout Ledger) {
        switch event {
        case .applied(let id, let through): applied(id, through, &ledger)
        case .outcome(let id, let sequence, let outcome): self.outcome(id, sequence, outcome, &ledger)
        case .delivered(let id, let consumer, let first, let deliveryRecord, let bodies):
            delivered(id, consumer, first, deliveryRecord.redelivered, bodies, &ledger)
        case .sessionLost(let id, let loss): ledger.violations.append("\(id) lost: \(loss)")
        case .status, .queueGone, .consumerGone, .positions, .creditStatus, .recalled, .reclaimed:
            ledger.violations.append("unexpected \(event)")
        }
    }

    private func session(_ id: SessionID) -> Session? { sessions.first { $0.id == id } }

    private func applied(_ id: SessionID, _ through: UInt64, _ ledger: inout Ledger) {
        if closedSessions.contains(id) { return }
        guard let session = session(id), through > session.applied else {
            ledger.violations.append("\(id) applied \(through) again")
            return
        }
        session.applied = through
        let confirmed = session.published.prefix { $0.sequence <= through }
        for (_, body) in confirmed { ledger.confirmed(body) }
        session.published.removeFirst(confirmed.count)
        if let get = session.pendingGets.first, get <= through {
            ledger.violations.append("\(id) get \(get) without an outcome")
        }
    }

    private func outcome(_ id: SessionID, _ sequence: UInt64, _ outcome: Outcome, _ ledger: inout Ledger) {
        guard let session = session(id), session.pendingGets.first == sequence else {
            ledger.violations.append("\(id) outcome \(outcome) of \(sequence)")
            return
        }
        session.pendingGets.removeFirst()
    }

    private func delivered(
        _ id: SessionID, _ number: UInt32, _ first: UInt64, _ redelivered: Bool, _ bodies: MessageBodies,
        _ ledger: inout Ledger
    ) {
        guard let session = session(id), var consumer = session.consumers[number],
            consumer.next == first, session.applied >= consumer.attach
        else {
            ledger.violations.append("\(id) c\(number) delivery \(first) out of turn")
            return
        }
        for body in bodies {
            let text = String(decoding: body)
            ledger.delivered(text, redelivered: redelivered)
            if !redelivered { checkPublishOrder(text, in: &consumer, &ledger) }
            consumer.unsettled.append(consumer.next)
            consumer.next += 1
        }
        session.consumers[number] = consumer
    }

    private func checkPublishOrder(_ body: String, in consumer: inout Consumer, _ ledger: inout Ledger) {
        let parts = body.split(separator: ":")
        guard parts.count == 2, let counter = Int(parts[1]) else {
            ledger.violations.append("body \(body)")
            return
        }
        let publisher = String(parts[0])
        if counter <= consumer.lastNumberByPublisher[publisher] ?? 0 {
            ledger.violations.append("\(body) out of order")
        }
        consumer.lastNumberByPublisher[publisher] = counter
    }

    /// Whether all commands are answered and all deliveries are settled.
    var hasNoPendingWork: Bool {
        client.unansweredCommands == 0
            && sessions.allSatisfy { $0.consumers.values.allSatisfy { $0.unsettled.isEmpty } }
    }
}
