import Messages
package import Primitives
import QueueClient
package import QuorumQueue
package import Topology

/// What a client says of messages that it was given.
package enum Settlement: Sendable {
    case settle
    case requeue(ReturnReason)
    /// Given back; the queue's `x-nack-mode` says whether that is a failure.
    case nack
    case discard
}

/// A line of work within a connection: one session at each queue that it uses, so that what it publishes, takes and
/// acknowledges there happens in order.
///
/// The adapter, the channel and its sessions hold strong references to each other, because weak and unowned ones are
/// too slow for the message path. `end` breaks the cycles.
package final class GatewayChannel {
    package let number: UInt16
    /// Unique on this node in this incarnation; names the channel to other nodes.
    let serial: UInt64
    package let connection: GatewayConnection
    let broker: BrokerLoop
    package let access: Access
    package var adapter: (any AdapterChannel)?
    package private(set) lazy var publisher = Publisher(self)

    /// By group.
    var sessions: [GroupID: QueueSession] = [:]
    /// What `Operations.take` has taken, oldest first.
    private var held: [(queue: QueueRecord, session: QueueSession, number: UInt64)] = []
    /// What stands in the `reply-to` of the channel's requests, while it takes direct replies.
    package var replyName: String?
    var traced = TracedMessages()
    /// What neither the publisher nor the adapter counts any more.
    package var earlierTraffic = MessageTraffic()
    private(set) var hasEnded = false

    init(_ connection: GatewayConnection, number: UInt16) {
        self.number = number
        self.connection = connection
        broker = connection.broker
        serial = broker.nextSerial()
        access = Access(broker, user: connection.user, vhost: connection.vhost, connection: connection)
    }

    /// The channel's session at a queue, opened when it is first needed.
    package func session(for group: GroupID) -> QueueSession {
        if let known = sessions[group] { return known }
        let handle = broker.handle(for: group)
        let session = handle.open { QueueSession(handle: handle, channel: self, id: $0) }
        sessions[group] = session
        return session
    }

    // MARK: Messages taken one by one

    func hold(_ got: GotMessage, _ envelope: MessageView) {
        held.append((got.queue, got.session, got.number))
        noteDelivery(envelope, from: got.queue.name, tag: UInt64(held.count), redelivered: got.redelivered)
    }

    /// Says what becomes of all that `Operations.take` has taken.
    package func settleHeld(_ settlement: Settlement) {
        guard !held.isEmpty else { return }
        noteSettlement(tag: 0, multiple: true, settlement)
        for (queue, session, number) in held {
            switch settlement {
            case .settle:
                earlierTraffic[queue].acknowledged += 1
                session.settle(0, number...number)
            case .requeue(let reason): session.requeue(0, number...number, reason)
            case .nack: session.requeue(0, number...number, broker.nackReason(at: queue))
            case .discard: session.discard(0, number...number)
            }
        }
        held.removeAll()
    }

    func holdsMessages(of session: QueueSession) -> Bool {
        held.contains { $0.session === session } || adapter?.holdsMessages(of: session) ?? false
    }

    // MARK: Ending

    /// Gives everything back that the channel has, and lets go of the adapter. Idempotent.
    package func end() {
        guard !hasEnded else { return }
        // The client was working on these.
        settleHeld(.requeue(.failed))
        hasEnded = true
        let traffic = traffic
        broker.statistics.endedTraffic += traffic
        broker.noteEnded(in: access.vhost) { $0.messages += traffic }
        adapter = nil
        replyName = nil
        publisher.end()
        let open = sessions.values.sorted { $0.id < $1.id }
        sessions.removeAll()
        for session in open { session.close() }
        broker.usage.leave(Usage(.channels, of: .user(access.user)))
        broker.unregister(self)
    }

    /// Messages since the channel was opened.
    var traffic: MessageTraffic {
        var traffic = earlierTraffic
        traffic.received = publisher.publishedCount
        if publisher.mode == .confirming {
            traffic.receivedToConfirm = publisher.ledger.next - 1
            traffic.confirmed = publisher.ledger.confirmedCount
        }
        adapter?.count(into: &traffic)
        return traffic
    }
}

extension BrokerLoop {
    /// RabbitMQ 4.3 does not count a `basic.nack` towards the delivery limit, so that a message which nobody can handle
    /// goes round for ever; here a queue has to ask for that.
    package func nackReason(at queue: QueueRecord) -> ReturnReason {
        node.topology.effectiveArguments(of: queue)["nack-mode"] == .string("returned") ? .unused : .refused
    }
}
