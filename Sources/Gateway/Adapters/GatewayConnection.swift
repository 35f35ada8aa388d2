package import AMQP
package import Logging
package import Primitives
import Topology

/// One client's connection, whatever it speaks: who it is, its place within the limits, and when it is read.
///
/// It and its adapter hold each other until `disconnected`.
package final class GatewayConnection {
    /// Unique on this node in this incarnation.
    package let id: UInt64
    package let broker: BrokerLoop
    package let endpoints: ConnectionEndpoints
    package let connectedAt: Instant
    package var adapter: (any AdapterConnection)?

    package internal(set) var user = ""
    package internal(set) var vhost = ""
    /// From `open` to `close`.
    package internal(set) var isOpen = false
    /// How the user logs in, such as `PLAIN`.
    package var mechanism = ""
    /// What the client said of itself.
    package var clientProperties = FieldTable()
    /// Somebody uses it over HTTP: he may take messages past a single active consumer.
    var isOperators = false
    /// Most bytes of a message's properties that the client can read.
    package var propertiesRoom = Int.max
    /// When the client was last heard, or its silence said nothing.
    package var lastReceived: Instant
    /// The metadata must hear of the end.
    package internal(set) var ownsExclusiveQueues = false

    /// The next flush calls the adapter.
    package internal(set) var isDirty = false
    /// Reasons not to read.
    package private(set) var readingHolds = 0
    /// Not read because of an alarm.
    package private(set) var isAlarmed = false
    /// Not read because of direct replies that a link cannot take yet.
    private var waitsForLink = false
    /// Channels that receive a large body which has room.
    var bodiesWithRoom = 0
    /// The bytes of answers that the client has not read, as they are counted in `ClientMemory`.
    package private(set) var unreadAnswerBytes = 0
    /// The connection is not read until the client has read its answers.
    package private(set) var isBehindOnAnswers = false

    init(_ broker: BrokerLoop, endpoints: ConnectionEndpoints) {
        id = broker.nextSerial()
        self.broker = broker
        self.endpoints = endpoints
        connectedAt = broker.now
        lastReceived = broker.now
    }

    /// As the owner of exclusive queues.
    var owner: ConnectionOwner {
        ConnectionOwner(node: broker.node.nodeID, incarnation: broker.node.incarnation, connection: id)
    }

    /// Something that happens all the time. Requests over HTTP have lines of their own.
    package func log(_ message: Logger.Message, level: Logger.Level = .info) {
        broker.logger.log(
            level: isOperators ? .debug : level, message,
            metadata: ["connection": "\(endpoints.name)", "user": "\(user)", "vhost": "\(vhost)"])
    }

    /// Has the next flush call the adapter.
    package func markDirty() {
        if !isDirty { broker.enlist(self) }
    }

    // MARK: Reading

    /// Stops reading until as many `releaseReading` have come.
    package func holdReading() {
        readingHolds += 1
        if readingHolds == 1 { adapter?.setReading(false) }
    }

    package func releaseReading() {
        precondition(readingHolds > 0)
        readingHolds -= 1
        if readingHolds == 0 { adapter?.setReading(true) }
    }

    /// The connection published under an alarm.
    func blockForAlarm(_ reason: String) {
        guard !isAlarmed else { return }
        isAlarmed = true
        holdReading()
        adapter?.alarmChanged(to: reason)
    }

    /// The alarm is over, or the connection publishes no more.
    package func alarmCleared() {
        guard isAlarmed else { return }
        isAlarmed = false
        releaseReading()
        adapter?.alarmChanged(to: nil)
    }

    /// The connection sent a direct reply elsewhere, and the way there has more than it can take.
    func waitForLink() {
        guard !waitsForLink else { return }
        waitsForLink = true
        holdReading()
        broker.flushing.waitingForLink.append(self)
    }

    func linkDrained() {
        waitsForLink = false
        releaseReading()
    }

    /// Counts the answers that the client has not read. While the node's clients together exceed their share, a
    /// connection that has such answers is not read until its socket keeps up again.
    package func noteUnreadAnswers(_ bytes: Int, socketKeepsUp: Bool) {
        precondition(bytes >= 0)
        if bytes != unreadAnswerBytes { broker.clientMemory.addAnswerBytes(bytes - unreadAnswerBytes) }
        unreadAnswerBytes = bytes
        let isBehind =
            bytes > 0 && !socketKeepsUp
            && (isBehindOnAnswers
                || broker.clientMemory.answerBytes > broker.configuration.resourceLimits.unreadAnswers)
        guard isBehind != isBehindOnAnswers else { return }
        isBehindOnAnswers = isBehind
        if isBehind { holdReading() } else { releaseReading() }
        // A commit may be waiting for this.
        broker.askForFlush()
    }

    /// Whether the node needs the memory of the answers that the client has not read.
    package var areUnreadAnswersInTheWay: Bool {
        isBehindOnAnswers || (unreadAnswerBytes > 0 && broker.clientMemory.isShort)
    }

    // MARK: Ending

    /// Leaves the virtual host, once the adapter has ended its channels. Idempotent.
    ///
    /// - Parameter done: called when its exclusive queues are gone, or will be in a while.
    package func close(done: @escaping () -> Void = {}) {
        noteUnreadAnswers(0, socketKeepsUp: true)
        guard isOpen else { return done() }
        isOpen = false
        broker.usage.leave(Usage(.connections, of: .virtualHost(vhost)))
        broker.usage.leave(Usage(.connections, of: .user(user)))
        announce("connection.closed")
        guard ownsExclusiveQueues else { return done() }
        ownsExclusiveQueues = false
        broker.connectionGone(owner, completion: done)
    }

    /// The client is gone: closes, and lets go of the adapter. Idempotent.
    package func disconnected() {
        close()
        if adapter != nil {
            let last = snapshot
            broker.noteEnded(in: vhost) { traffic in
                traffic.receivedBytes += last.receivedBytes
                traffic.sentBytes += last.sentBytes
            }
        }
        adapter = nil
        broker.forget(self)
    }
}
