import AMQP
import ClientObserver
import Glibc
import NIOCore
import Primitives

/// One client's connection through the client relay, with its faults.
final class TappedConnection: RelayTap {
    /// How many seconds data is dropped before the reset.
    private static let dropDuration = 0.2
    private static let heartbeatInterval = 0.5

    private let sockets: RelayedConnection
    private let network = RelayNetwork()
    /// Called if the node has closed the connection, before the end is recorded.
    private let nodeClosed: (TappedConnection) -> Void
    private var tap: ClientTap
    private var storedRecord: ConnectionRecord
    /// The faults that have not ended, oldest first.
    private var faults: [FaultRecord] = []
    /// The longest gap between messages so far, by index in `hits`.
    private var longestGaps: [Int: Double] = [:]
    private var resetTime: Double?
    /// The fault that ended last. A node's reaction, such as to missed heartbeats, may be read only afterwards.
    private var lastEnded: (fault: Int, time: Double)?
    private var lastHeartbeat = 0.0
    private var bytesPerSecond: Int?
    /// For each sender, when the bandwidth limit allows the next read.
    private var nextReadTimes = [Instant.zero, .zero]
    private var hasCrashed = false
    /// Some libraries answer the end of the socket with `connection.close`, which does not make it their decision.
    private var wasEndedByNode = false
    /// When the client last sent something, or the relay last kept it from doing so.
    private var lastHeard = 0.0
    /// Set while the queues are counted at the end of a run, so that the client changes nothing.
    var isFrozen = false { didSet { sockets.advance() } }
    private let hasLedger: Bool

    init(
        accepted channel: any Channel, _ record: ConnectionRecord, port: Int, ledger: MessageLedger?,
        nodeClosed: @escaping (TappedConnection) -> Void
    ) throws {
        tap = ClientTap(ledger: ledger, connection: record.id)
        let direction = Direction(from: 1, to: ClientRelayControl.host(of: record.node))
        sockets = try RelayedConnection(accepted: channel, direction, targetPort: port, network, capacity: 128 << 10)
        (storedRecord, hasLedger, self.nodeClosed) = (record, ledger != nil, nodeClosed)
        storedRecord.clientPort = channel.remoteAddress?.port
        sockets.tap = self
    }

    /// Call once the sockets are closed.
    func finish() {
        recordEnd(isByClient: false)
        tap.isDisturbed = storedRecord.end?.fault != nil || tap.isDisturbed && storedRecord.end?.isByClient == true
        tap.end(wasKilledOnPurpose: hasCrashed, at: ClientJournal.now)
    }

    var record: ConnectionRecord {
        var record = storedRecord
        record.activity = tap.activity
        record.activity.silence = storedRecord.activity.silence
        // The client's own close may have been held back by a fault.
        if tap.observer.isClosing && !wasEndedByNode { record.end?.isByClient = true }
        return record
    }

    var node: Int { storedRecord.node }
    var isClosed: Bool { sockets.isClosed }
    var hasFaults: Bool { !faults.isEmpty }
    var isInUse: Bool { tap.activity.opened != nil && storedRecord.end == nil && !tap.observer.isClosing }

    private func has(_ kind: ConnectionFault) -> Bool { faults.contains { $0.connectionFault == kind } }

    func isAffected(_ id: Int) -> Bool { faults.contains { $0.id == id } }

    func connected(sourcePort: Int?) { storedRecord.peerPort = sourcePort ?? 0 }

    /// Most data that the relay does not take waits in the kernel, as it would in the network.
    func allowance(of side: Int) -> (from: Instant, bytes: Int)? {
        guard !has(.silence), side == ClientTap.Sender.node.rawValue || !tap.isHolding && !isFrozen else { return nil }
        return (nextReadTimes[side], bytesPerSecond.map { max(1, $0 / 50) } ?? 64 << 10)
    }

    func ended(_ side: Int, isWaiting: Bool) {
        guard storedRecord.end == nil else { return }
        let isNode = side == ClientTap.Sender.node.rawValue
        // An AMQP client that hangs up here has lost its connection. Other clients may just have finished.
        guard !isWaiting else { return isNode ? () : recordEnd(isByClient: !tap.activity.isDecoded) }
        let isByNode = isNode || tap.observer.isClosedByNode
        wasEndedByNode = isByNode && !tap.observer.isClosing
        if wasEndedByNode { nodeClosed(self) }
        recordEnd(isByClient: !isByNode)
    }

    func discard(_ bytes: ArraySlice<UInt8>) { if hasLedger { tap.discard(bytes, at: ClientJournal.now) } }

    func filter(_ bytes: ArraySlice<UInt8>, from side: Int) -> [UInt8] {
        let sender: ClientTap.Sender = side == ClientTap.Sender.node.rawValue ? .node : .client
        let now = ClientJournal.now
        let previous = tap.activity.lastMessage
        let settled = tap.activity.acknowledged + tap.activity.autoAcknowledged
        if sender == .client { lastHeard = now }
        tap.isDisturbed = faults.contains { !$0.isCrash } || now < (lastEnded?.time ?? 0) + 1
        let forwardedBytes = tap.read(bytes, from: sender, at: now)
        if let bytesPerSecond {
            nextReadTimes[sender.rawValue] =
                .current + Interval(nanoseconds: UInt64(bytes.count * 1_000_000_000 / bytesPerSecond))
        }
        if !hasCrashed, let fault = faults.last(where: \.isCrash), let worker = fault.worker, worker > 1 {
            let hasSettled = tap.activity.acknowledged + tap.activity.autoAcknowledged > settled
            if tap.isDropping && tap.awaitsAcknowledgement || hasSettled && !tap.isDropping {
                let processes = storedRecord.clientPort.flatMap { fault.workerPorts?[$0] } ?? []
                for process in [-worker] + processes.filter({ $0 > 1 }) { kill(process, SIGKILL) }
                hasCrashed = true
                recordHit(fault)
                recordEnd(isByClient: true)
            }
        }
        if tap.isDropping, resetTime == nil, let fault = faults.last(where: \.isLoss) {
            resetTime = now + Self.dropDuration
            recordHit(fault)
        }
        guard tap.activity.lastMessage != previous, storedRecord.end == nil else { return forwardedBytes }
        for (index, longest) in longestGaps {
            let hit = storedRecord.hits[index]
            longestGaps[index] = max(longest, now - max(hit.time, previous ?? 0))
            if !isAffected(hit.fault) { storedRecord.hits[index].pause = longestGaps.removeValue(forKey: index) }
        }
        return forwardedBytes
    }

    func begin(_ fault: FaultRecord) {
        guard !isAffected(fault.id), !(fault.isLoss && tap.isDropping) else { return }
        // A crash fault applies only to a connection without other faults, and any later fault replaces it.
        guard !hasCrashed, !(fault.isCrash && hasFaults) else { return }
        if faults.contains(where: \.isCrash) { (tap.droppedSender, tap.awaitsAcknowledgement) = (nil, false) }
        faults.removeAll(where: \.isCrash)
        if fault.isLoss { faults.removeAll(where: \.isLoss) } else if !fault.isCrash { recordHit(fault) }
        faults.append(fault)
        applyDelayAndBandwidth()
        switch fault.connectionFault {
        case .reset: reset()
        case .loseConfirms: tap.droppedSender = .node
        case .loseAcks: tap.droppedSender = .client
        case .crashBeforeAck: (tap.droppedSender, tap.awaitsAcknowledgement) = (.client, true)
        case .block where !tap.holdsPublishes:
            tap.holdsPublishes = true
            notify(ConnectionBlocked(reason: "low on memory (injected by warren chaos)"))
        default: break
        }
    }

    private func applyDelayAndBandwidth() {
        func amounts(_ kind: ConnectionFault) -> [Int] {
            faults.filter { $0.connectionFault == kind }.compactMap(\.amount)
        }
        network.base.delay = UInt32(clamping: amounts(.latency).max() ?? 0)
        bytesPerSecond = amounts(.bandwidth).min().map { max(1, $0) }
        if bytesPerSecond == nil { nextReadTimes = [.zero, .zero] }
    }

    /// - Parameter resets: also resets a connection that had no traffic for the fault to drop.
    func end(_ fault: FaultRecord, resets: Bool) {
        // Once bytes have been dropped, the connection cannot continue, so the pending reset stays.
        guard isAffected(fault.id), !(fault.isLoss && tap.isDropping), !hasCrashed else { return }
        if resets && isInUse {
            recordHit(fault)
            return reset()
        }
        faults.removeAll { $0.id == fault.id }
        applyDelayAndBandwidth()
        if fault.isLoss || fault.isCrash {
            (tap.droppedSender, tap.awaitsAcknowledgement) = (nil, false)
        } else {
            lastEnded = (fault.id, ClientJournal.now)
        }
        guard tap.holdsPublishes, !has(.block) else { return sockets.advance() }
        tap.holdsPublishes = false
        let client = ClientTap.Sender.client.rawValue
        sockets.insert(filter([], from: client), from: client)
        notify(ConnectionUnblocked())
    }

    func tick(at now: Double) {
        if has(.silence) || has(.bandwidth) || tap.isHolding { lastHeard = now }
        if let resetTime, now >= resetTime { return reset() }
        // Send heartbeats for the blocked client: the node does not know of the block, and would time it out.
        guard tap.isHolding, tap.activity.isDecoded, now >= lastHeartbeat + Self.heartbeatInterval else { return }
        lastHeartbeat = now
        sockets.insert(FrameFormat.heartbeat, from: ClientTap.Sender.client.rawValue)
    }

    private func notify(_ method: some MethodPayload) {
        guard tap.activity.isDecoded, tap.observer.supportsBlockedNotifications else { return }
        var writer = ByteWriter()
        method.encodeFrame(channel: 0, into: &writer)
        sockets.insert(writer.withUnsafeBytes { Array($0) }, from: ClientTap.Sender.node.rawValue)
    }

    private func reset() {
        recordEnd(isByClient: false)
        sockets.close(resets: true)
    }

    private func recordHit(_ fault: FaultRecord) {
        let now = ClientJournal.now
        // Measure the gap only for an active client, because an idle one has gaps without any fault.
        if now - (tap.activity.lastMessage ?? 0) < 1 || tap.activity.unconfirmed > 0 {
            longestGaps[storedRecord.hits.count] = 0
        }
        storedRecord.hits.append(
            ConnectionRecord.Hit(
                fault: fault.id, time: now, unconfirmed: tap.activity.unconfirmed,
                unacknowledged: tap.activity.unacknowledged))
    }

    func recordEnd(isByClient: Bool) {
        guard storedRecord.end == nil else { return }
        let now = ClientJournal.now
        if let heartbeat = tap.activity.heartbeat, heartbeat > 0, !isByClient, tap.activity.unacknowledged > 0,
            !isFrozen, now - lastHeard > 1.5 * Double(heartbeat)
        {
            storedRecord.activity.silence = now - lastHeard
        }
        let recentFault = lastEnded.flatMap { !isByClient && now < $0.time + 1 ? $0.fault : nil }
        storedRecord.end = ConnectionRecord.End(
            time: now, fault: storedRecord.hits.last { isAffected($0.fault) }?.fault ?? recentFault,
            isByClient: isByClient || tap.observer.isClosing)
    }
}

extension FaultRecord {
    /// Whether the fault drops data, which starts only at the next matching message.
    package var isLoss: Bool { connectionFault == .loseAcks || connectionFault == .loseConfirms }
    package var isCrash: Bool { connectionFault == .crashAfterAck || connectionFault == .crashBeforeAck }
}
