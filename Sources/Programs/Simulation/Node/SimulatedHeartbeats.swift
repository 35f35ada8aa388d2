import LogStore
import NodeTypes
import PeerLink
import Primitives
import Replication

/// The connection on which one process sends its heartbeats to another. It delivers them in order.
final class HeartbeatStream {
    /// Weak, because two processes have streams to each other.
    private(set) weak var receiver: SimulatedProcess?
    /// The connection's number in the receiver's `ConnectionOrder`.
    let number: UInt64
    let began: Instant
    var lastArrival = Instant.zero
    /// Whether the end of the handshake has been sent. It travels with the first heartbeat.
    var hasSentHandshakeEnd = false
    /// Whether the end of the handshake is waiting for a retransmission. Nothing overtakes it.
    var isWaiting = false
    var isClosed = false

    init(to receiver: SimulatedProcess) {
        self.receiver = receiver
        number = receiver.heartbeats.order.begin()
        began = receiver.now
    }
}

/// The state of a process's heartbeat thread, apart from its failure detector.
struct SimulatedHeartbeats {
    var sequence: UInt64 = 0
    var outbound: [NodeID: HeartbeatStream] = [:]
    var inbound: [NodeID: HeartbeatStream] = [:]
    var order = ConnectionOrder()
    var witness = LogPositionTracker()
}

// The heartbeat thread, as `HeartbeatThread` runs it in a server.
extension SimulatedProcess {
    private static let limits = PeerLinkLimits()

    /// Sends a heartbeat to every peer, ticks the failure detector, and closes the peer links of silent peers.
    func sendHeartbeats() {
        heartbeats.sequence += 1
        if loopTime.beginProbe(now: now) {
            loop(after: .zero) { [unowned self] in
                let mostStalledLoop = broker.executors.max { $0.stalledUntil < $1.stalledUntil }
                mostStalledLoop?.run { [unowned self] in loopTime.probeAnswered() }
            }
        }
        liveness.chooseInterval(lastFrame: lastFrame, now: now)
        let loopStallTime = loopTime.age(now: now)
        for peer in peers {
            guard let stream = stream(to: peer) else { continue }
            let heartbeat = Heartbeat(
                node: node, incarnation: shard.incarnation, sequence: heartbeats.sequence, sentAt: now,
                pendingSyncTime: writer.writeBegan.map { now - $0 } ?? .zero, loopStallTime: loopStallTime,
                digest: publishedDigests[peer] ?? 0,
                frame: lastFrame, wall: wall, interval: liveness.interval)
            simulation.network.send(from: node, over: stream) { [identity] receiver in
                receiver.receive(heartbeat, from: identity, over: stream)
            }
        }
        updateLiveness { $0.tick(now: now, into: &$1) }
        for peer in peers {
            guard let link = peerLinks[peer], case .suspected(.silence) = liveness.status(of: peer),
                liveness.silence(of: peer, now: now) >= SimulatedProcess.limits.silentLinkTimeout
            else { continue }
            loop(after: .microseconds(10)) { [unowned self] in
                simulation.network.close(link, by: link.end(of: self))
            }
        }
        thread(after: liveness.interval) { [unowned self] in sendHeartbeats() }
    }

    /// Returns the connection to a peer. It dials a new one if the peer has closed the old one, has restarted, or has
    /// been silent for too long.
    private func stream(to peer: NodeID) -> HeartbeatStream? {
        let timeout = SimulatedProcess.limits.silentLinkTimeout
        if let stream = heartbeats.outbound[peer], !stream.isClosed, stream.receiver?.isAlive ?? false,
            now - stream.began < timeout || liveness.silence(of: peer, now: now) < timeout
        {
            return stream
        }
        dialHeartbeats(to: peer)
        return heartbeats.outbound[peer]
    }

    /// Abandons the heartbeat connection to a peer, and opens a new one if the peer can be reached.
    func dialHeartbeats(to peer: NodeID) {
        let receiver = simulation.network.isCut(node, peer) ? nil : simulation.process(peer)
        heartbeats.outbound[peer] = receiver.map { HeartbeatStream(to: $0) }
    }

    private func receive(_ heartbeat: Heartbeat, from sender: PeerIdentity, over stream: HeartbeatStream) {
        guard !stream.isClosed, heartbeats.inbound[sender.node] === stream || open(stream, from: sender.node),
            refused[sender.directoryID] != sender.incarnation
        else { return }
        heartbeats.witness.heard(frame: heartbeat.frame, from: sender)
        updateLiveness { $0.heartbeat(heartbeat, now: now, into: &$1) }
    }

    /// Ends the handshake of an accepted connection, and returns whether the connection is open.
    private func open(_ stream: HeartbeatStream, from peer: NodeID) -> Bool {
        heartbeats.order.planted.activeBug = simulation.plant
        guard heartbeats.order.open(stream.number, with: peer) else {
            simulation.coverage.add(.lateHandshake)
            stream.isClosed = true
            return false
        }
        heartbeats.inbound.updateValue(stream, forKey: peer)?.isClosed = true
        return true
    }

    /// Gives the failure detector an input, and hands its verdicts to the loop.
    func updateLiveness(_ body: (inout NodeLiveness, inout [LivenessVerdict]) -> Void) {
        var verdicts: [LivenessVerdict] = []
        body(&liveness, &verdicts)
        guard !verdicts.isEmpty else { return }
        loop(after: .microseconds(10)) { [unowned self] in
            simulation.queueChecker.takeovers.watchAllPeers(of: node)
            driver.peers.livenessChanged(verdicts)
            for verdict in verdicts { traceAndApply(verdict) }
        }
    }

    private func traceAndApply(_ verdict: LivenessVerdict) {
        switch verdict {
        case .up(let peer, let incarnation):
            simulation.trace.note(node, "up", UInt64(peer.rawValue), UInt64(incarnation.rawValue))
            if let link = peerLinks[peer], link.other(than: self).shard.incarnation < incarnation { peerLinkDown(link) }
        case .suspected(let peer, let reason):
            simulation.trace.log("\(node) suspects \(peer): \(reason)")
            simulation.trace.note(node, "suspects", UInt64(peer.rawValue), 0)
        case .late(let peer, let isLate): simulation.trace.note(node, "late", UInt64(peer.rawValue), isLate ? 1 : 0)
        case .stalled(let time): simulation.trace.note(node, "stalled", time.nanoseconds, 0)
        }
    }

    func peerReset(_ peer: NodeID, _ incarnation: Incarnation) {
        updateLiveness { $0.linkReset(peer, incarnation, now: now, into: &$1) }
    }
}

extension VirtualNetwork {
    /// Sends a heartbeat. A partition drops it, because it would be worthless later. The first one of a connection is
    /// the exception: it carries the end of the handshake, which TCP retransmits after the partition has healed.
    func send(from sender: NodeID, over stream: HeartbeatStream, _ deliver: @escaping (SimulatedProcess) -> Void) {
        guard let receiver = stream.receiver, receiver.isAlive, !stream.isWaiting else { return }
        let isFirst = !stream.hasSentHandshakeEnd
        stream.hasSentHandshakeEnd = true
        guard isCut(sender, receiver.node) else {
            stream.lastArrival = max(stream.lastArrival, receiver.now + delay(sender, receiver.node))
            return receiver.thread(after: stream.lastArrival - receiver.now) { deliver(receiver) }
        }
        guard isFirst else { return }
        stream.isWaiting = true
        // Linux retransmits after 200 ms, and doubles the pause every time.
        retransmit(from: sender, over: stream, after: .milliseconds(200), deliver)
    }

    private func retransmit(
        from sender: NodeID, over stream: HeartbeatStream, after pause: Interval,
        _ deliver: @escaping (SimulatedProcess) -> Void
    ) {
        guard let receiver = stream.receiver else { return }
        receiver.thread(after: pause) { [unowned self] in
            guard receiver.now - stream.began < PeerLinkLimits().handshakeTimeout else {
                stream.isClosed = true
                return
            }
            if isCut(sender, receiver.node) { return retransmit(from: sender, over: stream, after: pause * 2, deliver) }
            stream.isWaiting = false
            deliver(receiver)
        }
    }
}
