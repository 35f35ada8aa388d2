import AMQP
import ClientObserver
import Glibc
import Primitives

/// One client's connection through the client relay, with its faults.
final class TappedConnection {
    /// `POLLRDHUP`, which Glibc's module does not export.
    private static let peerClosed: Int16 = 0x2000
    /// The seconds for which data is lost before the reset.
    private static let lossTime = 0.2
    private static let heartbeatInterval = 0.5

    private let sockets: RelayedConnection
    private var network = RelayNetwork()
    private var tap: ClientTap
    private var history: ConnectionRecord
    /// The faults that have not ended, oldest first.
    private var faults: [FaultRecord] = []
    /// By the index of a hit: the longest time without a message so far.
    private var pauses: [Int: Double] = [:]
    private var resetTime: Double?
    /// A node's reaction to a fault, such as to missed heartbeats, may be read only after that fault.
    private var lastEnded: (fault: Int, time: Double)?
    private var lastHeartbeat = 0.0
    private var bytesPerSecond: Int?
    /// By sender: when the limit on the bandwidth allows the next read.
    private var nextReads = [Instant.zero, .zero]
    /// Whether a fault has ever delayed its data, which then needs a timer.
    private(set) var isSlowed = false
    private var hasCrashed = false

    init(accepted file: Int32, id: Int, _ listener: ClientListener, ledger: MessageLedger?) {
        tap = ClientTap(ledger: ledger, connection: id)
        let direction = Direction(from: 1, to: ClientRelayControl.host(of: listener.node))
        sockets = RelayedConnection(accepted: file, direction, targetPort: listener.port, capacity: 128 << 10)
        history = ConnectionRecord(id: id, node: listener.node, listener: listener.title)
        sockets.forward(&network)
        (history.peerPort, history.clientPort) = (sockets.sourcePort, sockets.originPort)
        if ledger != nil { sockets.onUnread = { [unowned self] in tap.discard($0, at: ClientJournal.now) } }
    }

    /// Call it once the sockets are closed.
    func finish() {
        recordEnd(isByClient: false)
        tap.end(isExcused: hasCrashed, at: ClientJournal.now)
    }

    var record: ConnectionRecord {
        var record = history
        record.activity = tap.activity
        // The client's own close may have been held back by a fault.
        if tap.observer.isClosing { record.end?.isByClient = true }
        return record
    }

    var node: Int { history.node }
    var isClosed: Bool { sockets.isClosed }
    var hasFaults: Bool { !faults.isEmpty }
    var isInUse: Bool { tap.activity.opened != nil && history.end == nil && !tap.observer.isClosing }

    private func has(_ kind: ConnectionFault) -> Bool { faults.contains { $0.connectionFault == kind } }

    func isUnder(_ id: Int) -> Bool { faults.contains { $0.id == id } }

    /// What is not read waits in the kernel, as it would in the network.
    private func reads(_ sender: ClientTap.Sender) -> Bool { !has(.silence) && (sender == .node || !tap.isHolding) }

    /// The events to poll for, by sender.
    var interests: [pollfd] {
        var interests = sockets.interests
        guard hasFaults else { return interests }
        for index in nextReads.indices where nextReads[index] != .zero {
            interests[index].events &= Int16(POLLOUT)
            if interests[index].events == 0 { interests[index].fd = -1 }
        }
        for sender in ClientTap.Sender.allCases where !reads(sender) {
            let index = sender.rawValue
            interests[index].events = interests[index].events & Int16(POLLOUT) | Self.peerClosed
            if sender == .node || history.end != nil { interests[index].fd = -1 }
        }
        return interests
    }

    /// When `advance` has something to do.
    var nextDue: Instant? { (nextReads.filter { $0 != .zero } + [sockets.nextDue(network)].compactMap(\.self)).min() }

    func advance(to now: Instant) {
        for index in nextReads.indices where nextReads[index] <= now { nextReads[index] = .zero }
        if !isClosed { sockets.forward(&network) }
    }

    /// - Parameter nodeClosed: called before the end of a connection that the client did not close is recorded.
    func handle(_ events: Int16, of sender: ClientTap.Sender, _ buffer: inout [UInt8], nodeClosed: () -> Void) {
        guard !isClosed else { return }
        if reads(sender) {
            let limit = bytesPerSecond.map { max(1, $0 / 50) } ?? .max
            if nextReads[sender.rawValue] == .zero {
                sockets.receive(from: sender.rawValue, into: &buffer, limit: limit, &network) {
                    filter($0, from: sender)[...]
                }
            } else {
                sockets.resumeOutput(to: sender.rawValue)
            }
        } else {
            sockets.resumeOutput(to: sender.rawValue)
            // A client that gives up has lost its connection. With other protocols, it may just have finished.
            if sender == .client && events & ~Int16(POLLOUT | POLLIN) != 0 {
                recordEnd(isByClient: !tap.activity.isDecoded)
            }
        }
        // A failed write ends both directions, so the order of these checks decides whose end it was.
        for ended in [sender, sender == .client ? .node : .client] {
            if history.end == nil && sockets.hasEnded(ended.rawValue) {
                let isByNode = ended == .node || tap.observer.isClosedByNode
                if isByNode && !tap.observer.isClosing { nodeClosed() }
                recordEnd(isByClient: !isByNode)
            }
            if ended == sender { sockets.forward(&network) }
        }
    }

    private func filter(_ bytes: ArraySlice<UInt8>, from sender: ClientTap.Sender) -> [UInt8] {
        let now = ClientJournal.now
        let previous = tap.activity.lastMessage
        let settled = tap.activity.acknowledged + tap.activity.autoAcknowledged
        let passed = tap.read(bytes, from: sender, at: now)
        if let bytesPerSecond {
            nextReads[sender.rawValue] =
                .current + Interval(nanoseconds: UInt64(bytes.count * 1_000_000_000 / bytesPerSecond))
        }
        if !hasCrashed, let fault = faults.last(where: \.isCrash), let worker = fault.worker, worker > 1 {
            let hasSettled = tap.activity.acknowledged + tap.activity.autoAcknowledged > settled
            if tap.isLosing && tap.awaitsAcknowledgement || hasSettled && !tap.isLosing {
                let holders = history.clientPort.flatMap { fault.workerPorts?[$0] } ?? []
                for process in [-worker] + holders.filter({ $0 > 1 }) { kill(process, SIGKILL) }
                hasCrashed = true
                recordHit(fault)
                recordEnd(isByClient: true)
            }
        }
        if tap.isLosing, resetTime == nil, let fault = faults.last(where: \.isLoss) {
            resetTime = now + Self.lossTime
            recordHit(fault)
        }
        guard tap.activity.lastMessage != previous, history.end == nil else { return passed }
        for (index, longest) in pauses {
            let hit = history.hits[index]
            pauses[index] = max(longest, now - max(hit.time, previous ?? 0))
            if !isUnder(hit.fault) { history.hits[index].pause = pauses.removeValue(forKey: index) }
        }
        return passed
    }

    func begin(_ fault: FaultRecord) {
        guard !isUnder(fault.id), !(fault.isLoss && tap.isLosing) else { return }
        // A crash waits until the connection has no other fault, and gives way to the next one.
        guard !hasCrashed, !(fault.isCrash && hasFaults) else { return }
        if faults.contains(where: \.isCrash) { (tap.loses, tap.awaitsAcknowledgement) = (nil, false) }
        faults.removeAll(where: \.isCrash)
        if fault.isLoss { faults.removeAll(where: \.isLoss) } else if !fault.isCrash { recordHit(fault) }
        faults.append(fault)
        applySlowness()
        switch fault.connectionFault {
        case .reset: reset()
        case .loseConfirms: tap.loses = .node
        case .loseAcks: tap.loses = .client
        case .crashBeforeAck: (tap.loses, tap.awaitsAcknowledgement) = (.client, true)
        case .block where !tap.holdsPublishes:
            tap.holdsPublishes = true
            notify(ConnectionBlocked(reason: "low on memory (injected by warren chaos)"))
        default: break
        }
    }

    private func applySlowness() {
        func amounts(_ kind: ConnectionFault) -> [Int] {
            faults.filter { $0.connectionFault == kind }.compactMap(\.amount)
        }
        network.base.delay = UInt32(clamping: amounts(.latency).max() ?? 0)
        bytesPerSecond = amounts(.bandwidth).min().map { max(1, $0) }
        if bytesPerSecond == nil { nextReads = [.zero, .zero] }
        isSlowed = isSlowed || network.base.delay > 0 || bytesPerSecond != nil
    }

    /// - Parameter resets: a connection that has had nothing to lose is reset all the same.
    func end(_ fault: FaultRecord, resets: Bool) {
        // A stream with a gap cannot continue.
        guard isUnder(fault.id), !(fault.isLoss && tap.isLosing), !hasCrashed else { return }
        if resets && isInUse {
            recordHit(fault)
            return reset()
        }
        faults.removeAll { $0.id == fault.id }
        applySlowness()
        if fault.isLoss || fault.isCrash {
            (tap.loses, tap.awaitsAcknowledgement) = (nil, false)
        } else {
            lastEnded = (fault.id, ClientJournal.now)
        }
        guard tap.holdsPublishes, !has(.block) else { return }
        tap.holdsPublishes = false
        sockets.insert(filter([], from: .client), from: ClientTap.Sender.client.rawValue, &network)
        notify(ConnectionUnblocked())
    }

    func tick(at now: Double) {
        if let resetTime, now >= resetTime { return reset() }
        // A node expects no heartbeats from a connection that it has blocked, but it does not know of this block.
        guard tap.isHolding, tap.activity.isDecoded, now >= lastHeartbeat + Self.heartbeatInterval else { return }
        lastHeartbeat = now
        sockets.insert(FrameFormat.heartbeat, from: ClientTap.Sender.client.rawValue, &network)
    }

    private func notify(_ method: some MethodPayload) {
        guard tap.activity.isDecoded, tap.observer.understandsBlocked else { return }
        var writer = ByteWriter()
        method.encodeFrame(channel: 0, into: &writer)
        sockets.insert(writer.withUnsafeBytes { Array($0) }, from: ClientTap.Sender.node.rawValue, &network)
    }

    private func reset() {
        recordEnd(isByClient: false)
        sockets.close(resets: true)
    }

    private func recordHit(_ fault: FaultRecord) {
        let now = ClientJournal.now
        // The wait of an idle client says nothing about the fault.
        if now - (tap.activity.lastMessage ?? 0) < 1 || tap.activity.unconfirmed > 0 { pauses[history.hits.count] = 0 }
        history.hits.append(
            ConnectionRecord.Hit(
                fault: fault.id, time: now, unconfirmed: tap.activity.unconfirmed,
                unacknowledged: tap.activity.unacknowledged))
    }

    func recordEnd(isByClient: Bool) {
        guard history.end == nil else { return }
        let now = ClientJournal.now
        let recent = lastEnded.flatMap { !isByClient && now < $0.time + 1 ? $0.fault : nil }
        history.end = ConnectionRecord.End(
            time: now, fault: history.hits.last { isUnder($0.fault) }?.fault ?? recent,
            isByClient: isByClient || tap.observer.isClosing)
    }
}

extension FaultRecord {
    /// Whether it waits for a message before it hits.
    package var isLoss: Bool { connectionFault == .loseAcks || connectionFault == .loseConfirms }
    package var isCrash: Bool { connectionFault == .crashAfterAck || connectionFault == .crashBeforeAck }
}
