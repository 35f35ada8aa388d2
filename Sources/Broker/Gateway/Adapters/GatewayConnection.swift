package import AMQP
package import Logging
package import Primitives
import Topology

/// One client connection of any protocol: its user, its output, its deadlines and whether it is read.
///
/// The connection and its adapter hold each other until `disconnected`.
package final class GatewayConnection {
    enum Phase {
        case handshake
        case open
        /// The connection has left its virtual host, but the socket may still be open.
        case closing
        case disconnected
    }

    private enum AlarmState {
        case none
        /// A publish waits for the end of the alarm.
        case waiting
        /// A publish is blocked, and the connection is no longer read.
        case readingPaused
    }

    /// The bytes that a client may publish during an alarm, because it learns late that its credit was withdrawn.
    private static let alarmByteAllowance = 16 << 20

    /// Unique on this node in this incarnation.
    package let id: UInt64
    package let gateway: GatewayLoop
    package var endpoints: ConnectionEndpoints
    package let connectedAt: Instant
    package internal(set) var clientProtocol: ClientProtocol
    package var adapter: (any AdapterConnection)?
    /// The same object as `adapter`, if the connection has a socket.
    private(set) var socketAdapter: (any ProtocolAdapter)?
    package private(set) var output: ConnectionOutput!
    package private(set) var heldInput: HeldInput!

    package internal(set) var principal = Principal.nobody
    package internal(set) var vhost = ""
    var phase = Phase.handshake
    package var mechanism = ""
    package var clientProperties = FieldTable()
    package var clientID: ClientIdentifier?
    /// The `Authorization` header of the request that opened a WebSocket.
    package var httpAuthorization: String?
    /// The largest encoded message properties that the client can receive, in bytes.
    package var propertiesLimit = Int.max
    package var deadlines: ConnectionDeadlines
    /// Whether the connection's end must be recorded in the metadata, to delete its exclusive queues.
    package internal(set) var ownsExclusiveQueues = false
    /// Counts the channel closes and exclusive queue deletions that have not taken effect yet.
    let closing = Countdown()
    var channels: [UInt64: GatewayChannel] = [:]
    private(set) var receivedBytes: UInt64 = 0

    /// Whether the next flush includes this connection.
    package internal(set) var isDirty = false
    /// The number of `holdReading` calls that have not been released.
    private(set) var readingHolds = 0
    private var alarmState = AlarmState.none
    /// A queue that the client has tried to publish to, and that has a replica on a node with an alarm.
    private(set) var alarmedQueue: GroupID?
    /// Set by an adapter that stops its publishers by withdrawing their credit. During an alarm the connection is then
    /// still read, so that its consumers can go on, until it has published `alarmByteAllowance` more bytes.
    package var limitsPublishersByCredit = false
    private var bytesPublishedDuringAlarm = 0
    /// Whether reading is paused because the peer link for this connection's direct replies is congested.
    private var waitsForPeerLink = false
    /// The memory that is reserved for the large bodies that its channels are receiving.
    var reservedBytes = 0

    init(
        _ gateway: GatewayLoop, _ clientProtocol: ClientProtocol, transport: any ConnectionTransport,
        endpoints: ConnectionEndpoints
    ) {
        id = gateway.nextSerial()
        self.gateway = gateway
        self.clientProtocol = clientProtocol
        self.endpoints = endpoints
        connectedAt = gateway.now
        deadlines = ConnectionDeadlines(handshake: gateway.configuration.handshakeTimeout, lastReceived: gateway.now)
        output = ConnectionOutput(self, transport: transport)
        heldInput = HeldInput(self)
    }

    package func attach<Adapter: ProtocolAdapter>(_ kind: Adapter.Type) -> Adapter {
        precondition(adapter == nil, "a connection has one adapter")
        clientProtocol = Adapter.clientProtocol
        let adapter = Adapter(self)
        self.adapter = adapter
        socketAdapter = adapter
        return adapter
    }

    package var user: String { principal.name }
    package var access: Access { Access(self) }
    package var isOpen: Bool { phase == .open }
    /// Whether this is an operator's HTTP request, which may get messages despite a single active consumer.
    var isManagementRequest: Bool { clientProtocol == .http }
    package var certificateSubject: CertificateSubject? { output.transport.certificateSubject }

    /// The connection as the owner of exclusive queues.
    var owner: ConnectionOwner {
        ConnectionOwner(node: gateway.node.nodeID, incarnation: gateway.node.incarnation, connection: id)
    }

    var channelsInOrder: [GatewayChannel] { channels.values.sorted { $0.number < $1.number } }

    /// Logs a routine event. HTTP requests have log lines of their own, so theirs are at the debug level.
    package func log(_ message: Logger.Message, level: Logger.Level = .info) {
        gateway.logger.log(
            level: isManagementRequest ? .debug : level, message,
            metadata: ["connection": "\(endpoints.name)", "user": "\(user)", "vhost": "\(vhost)"])
    }

    /// Logs that the client's first bytes are not those of `expected`, and what they look like instead.
    package func logForeignProtocol(expected: String, _ firstBytes: some Collection<UInt8>) {
        let guess = ForeignProtocol.name(of: firstBytes).map { "; the client seems to speak \($0)" } ?? ""
        gateway.logger.warning(
            "connection refused: not \(expected)\(guess)",
            metadata: ["connection": "\(endpoints.name)", "octets": "\(Array(firstBytes.prefix(8)))"])
    }

    // MARK: Flushing

    package func markDirty() {
        if !isDirty { gateway.scheduleFlush(self) }
    }

    func flush() {
        guard phase != .disconnected else { return }
        adapter?.flush()
        output.flush()
        wake()
    }

    // MARK: Reading

    func noteReceived(_ count: Int) {
        receivedBytes &+= UInt64(count)
        deadlines.lastReceived = gateway.now
        wake()
    }

    /// Stops reading until `releaseReading` has been called as many times.
    package func holdReading() {
        readingHolds += 1
        if readingHolds == 1 { output.transport.setReading(false) }
    }

    package func releaseReading() {
        precondition(readingHolds > 0)
        readingHolds -= 1
        guard readingHolds == 0 else { return }
        // The client's heartbeats were not read in the meantime.
        deadlines.lastReceived = gateway.now
        if !output.isFinished { output.transport.setReading(true) }
    }

    package func notePublish(bodySize: Int) { gateway.statistics.messageSizes[clientProtocol].note(UInt64(bodySize)) }

    /// Whether the client has tried to publish during the current alarm.
    package var isAlarmed: Bool { alarmState != .none }

    /// Whether the next publish has to wait for the end of an alarm.
    @inline(__always)
    package var mustAwaitAlarm: Bool { (gateway.alarms.reason != nil || alarmedQueue != nil) && alarmReason != nil }

    /// Calls `resume` once there is no alarm and `isReady` holds, unless the connection ends first. The connection is
    /// still read; see ``HeldInput``.
    package func awaitAlarm(
        holding size: Int = 0, and isReady: @escaping () -> Bool = { true }, _ resume: @escaping () -> Void
    ) {
        heldInput.wait(holding: size, until: { [self] in !mustAwaitAlarm && isReady() }, resume)
        if let reason = alarmReason { enterAlarmState(.waiting, reason) }
    }

    private func enterAlarmState(_ state: AlarmState, _ reason: String) {
        let previous = alarmState
        guard previous != .readingPaused else { return }
        alarmState = state
        if state == .readingPaused { holdReading() }
        if previous == .none && !isInMinority { adapter?.alarmChanged(to: reason) }
    }

    /// Whether an alarm or a lost majority blocks publishers.
    package var isPublishingSuspended: Bool { alarmReason != nil || isInMinority }

    var alarmReason: String? {
        applicableAlarmReason(gateway.alarms.reason)
            ?? alarmedQueue.flatMap { applicableAlarmReason(gateway.queueAlarms.perNodeAlarms(of: $0).reason) }
    }

    /// A shovel or federation link ignores only a memory alarm that blocks all publishers, as that stops its input.
    private func applicableAlarmReason(_ reason: String?) -> String? {
        guard gateway.alarms.reason != nil else { return reason }
        return output.transport.freesMemoryByPublishing && reason == ResourceAlarms.memory.reason ? nil : reason
    }

    /// Returns whether one of a message's queues has a replica on a node with an alarm. If so, the alarm applies to all
    /// later publishes of this connection.
    package func hitsAlarm(at queues: @autoclosure () -> [GroupID]) -> Bool {
        guard !gateway.alarms.active.perNodeAlarms.isEmpty,
            let queue = queues().first(where: {
                applicableAlarmReason(gateway.queueAlarms.perNodeAlarms(of: $0).reason) != nil
            })
        else { return false }
        // The adapter is in the middle of a message, so its credit is withdrawn in a later turn.
        if limitsPublishersByCredit, alarmReason == nil {
            gateway.node.schedule(after: .zero) { [self] in announceAlarm() }
        }
        alarmedQueue = queue
        return true
    }

    func updateAlarmState() {
        if alarmReason == nil {
            alarmedQueue = nil
            alarmCleared()
        }
        announceAlarm()
    }

    /// Tells an adapter that limits its publishers by credit that `isPublishingSuspended` may have changed.
    func announceAlarm() {
        if heldInput.isWaiting, let reason = alarmReason { enterAlarmState(.waiting, reason) }
        guard limitsPublishersByCredit, isOpen else { return }
        bytesPublishedDuringAlarm = 0
        adapter?.alarmChanged(to: isInMinority ? GatewayConnection.minorityReason : alarmReason)
    }

    /// Stops reading from a connection whose message could not wait for the end of an alarm.
    package func blockForAlarm(_ reason: String, size: Int) {
        guard alarmState != .readingPaused, alarmReason != nil else { return }
        if limitsPublishersByCredit {
            bytesPublishedDuringAlarm += size
            guard bytesPublishedDuringAlarm > GatewayConnection.alarmByteAllowance else { return }
        }
        enterAlarmState(.readingPaused, reason)
    }

    /// Resumes reading, because the alarm has ended or the connection will publish nothing more.
    package func alarmCleared() {
        invariant(alarmState != .readingPaused || readingHolds > 0, "an alarm that stops reading has a hold of its own")
        heldInput.recheckWaiters()
        guard isAlarmed else { return }
        let wasReadingPaused = alarmState == .readingPaused
        alarmState = .none
        if wasReadingPaused { releaseReading() }
        if !isInMinority { adapter?.alarmChanged(to: nil) }
    }

    /// Stops reading from a connection that has sent a direct reply over a congested peer link.
    func waitForPeerLink() {
        guard !waitsForPeerLink else { return }
        waitsForPeerLink = true
        holdReading()
        gateway.flushing.waitingForPeerLink.append(self)
    }

    func peerLinkDrained() {
        invariant(waitsForPeerLink, "each pause for a peer link is released once")
        waitsForPeerLink = false
        releaseReading()
    }

    /// Ends the subscriptions and stream publishers for which the user has lost the permission.
    func permissionsChanged() {
        for channel in channelsInOrder {
            channel.subscriptions.cancelForbidden()
            channel.streams?.endForbidden()
        }
    }

    // MARK: Ending

    func shutDown(_ reason: String) {
        if let adapter { adapter.shutDown(reason) } else { output.finish() }
    }

    func noteSocketClosed() {
        output.hasLostSocket = true
        heldInput.recheckWaiters()
        wake()
    }

    /// Leaves the virtual host, after the adapter has ended its channels. It may be called more than once.
    ///
    /// - Parameter done: called when the ends of the channels have taken effect, and the connection's exclusive queues
    ///   are deleted or will be deleted later.
    package func close(done: @escaping () -> Void = {}) {
        output.close()
        heldInput.close()
        let wasOpen = isOpen
        if phase != .disconnected { phase = .closing }
        guard wasOpen else { return done() }
        gateway.usage.leave(Usage(.connections, of: .virtualHost(vhost)))
        gateway.usage.leave(Usage(.connections, of: .user(user)))
        announce("connection.closed")
        if ownsExclusiveQueues {
            ownsExclusiveQueues = false
            closing.beginStep()
            gateway.deleter.connectionGone(owner, completion: closing.endStep)
        }
        closing.whenDone(done)
    }

    /// Closes the connection of a client that is gone, and releases the adapter. It may be called more than once.
    package func disconnected() {
        close()
        if adapter != nil {
            gateway.recordEndedTraffic(in: vhost) { traffic in
                traffic.receivedBytes += receivedBytes
                traffic.sentBytes += output.sentBytes
            }
        }
        adapter = nil
        socketAdapter = nil
        phase = .disconnected
        output.release()
        gateway.forget(self)
    }
}
