import Gateway
import Primitives
import Topology

/// Tracks the processes (incarnations) of the other nodes, and disconnects the clean subscribers that may have missed a
/// message that one of them has acknowledged.
///
/// A running process reports the messages that it has dropped. This type covers the losses that cannot be reported:
/// messages lost in a crash, and messages for subscriptions that the process learned of too late.
final class MeshProcesses {
    enum Sender {
        case current
        /// A new process, which has no streams yet.
        case successor
        /// A process that has been replaced. Its frame was delayed.
        case outdated
    }

    private struct Process {
        /// Nil if no frame has arrived from the node.
        var incarnation: Incarnation?
        /// False while the node's `hasEnded` status may still refer to an earlier process.
        var canEnd = true
        var hasEnded = false
        /// The first later incarnation that has appeared in the metadata.
        var registeredSuccessor: Incarnation?
        /// The latest incarnation in the metadata, and the deadline for its first frame (nil once it has passed).
        var newestIncarnation: Incarnation?
        var newestIsDueAt: Instant?
        /// Whether this node was paused or in a minority after the process ended, and may have missed a later process.
        var mayHaveMissedSuccessor = false
        /// Until this time, frames with a lower incarnation are delayed frames of the previous process.
        var overlapsUntil = Instant.zero
        /// The connections that got a SUBACK packet while the node was skipped.
        var unannouncedConnections: Set<UInt64> = []
    }

    /// How long to wait for an unreachable process to report a gap.
    static let giveUpTimeout = Interval.seconds(10)
    /// How long after a restart a relay may still deliver frames of the previous process.
    private static let relayDelay = Interval.seconds(5)

    private unowned let router: MQTTRouter
    private unowned let gateway: GatewayLoop
    private var processes: [NodeID: Process] = [:]

    init(_ router: MQTTRouter, _ gateway: GatewayLoop) {
        self.router = router
        self.gateway = gateway
    }

    func incarnation(of node: NodeID) -> Incarnation? { processes[node]?.incarnation }

    func hasEnded(_ node: NodeID) -> Bool { processes[node]?.hasEnded ?? false }

    /// False if the node's process has ended, and the metadata shows no later one.
    func mayBeRunning(_ node: NodeID) -> Bool { !hasEnded(node) || processes[node]?.registeredSuccessor != nil }

    /// A gateway of `node` has been unreachable for `giveUpTimeout`, and may never report the messages it dropped.
    func giveUp(on node: NodeID) {
        guard !hasEnded(node), incarnation(of: node) != nil || router.voters.contains(node) else { return }
        disconnect(nil)
    }

    /// Records that a subscription was confirmed although `node` may not know it.
    func skipped(_ node: NodeID, for session: MQTTSession) {
        processes[node, default: Process()].unannouncedConnections.insert(session.id)
    }

    func forget(_ session: MQTTSession) {
        // A filtered copy of the dictionary would share the sets, and each removal would then copy one.
        let nodes = Array(processes.keys)
        for node in nodes { processes[node]?.unannouncedConnections.remove(session.id) }
    }

    func classifySender(_ incarnation: Incarnation, of node: NodeID) -> Sender {
        let process = processes[node] ?? Process()
        guard let knownIncarnation = process.incarnation, knownIncarnation != incarnation else {
            if process.incarnation == nil || process.hasEnded || !process.unannouncedConnections.isEmpty {
                track(incarnation, of: node)
                disconnect(process.unannouncedConnections)
            }
            return .current
        }
        guard knownIncarnation < incarnation || gateway.now >= process.overlapsUntil else { return .outdated }
        if !process.hasEnded { end(node) }
        // An intermediate process may have acknowledged messages without knowing these subscribers.
        if process.mayHaveMissedSuccessor || process.registeredSuccessor ?? incarnation != incarnation {
            disconnect(nil)
        }
        track(incarnation, of: node)
        processes[node]?.overlapsUntil = gateway.now + MeshProcesses.relayDelay
        return .successor
    }

    private func track(_ incarnation: Incarnation, of node: NodeID) {
        processes[node] = Process(
            incarnation: incarnation, canEnd: !gateway.node.hasEnded(node),
            overlapsUntil: processes[node]?.overlapsUntil ?? .zero)
    }

    func checkForEnd(_ node: NodeID) {
        guard gateway.node.hasEnded(node) || processes[node] != nil else { return }
        var process = processes[node] ?? Process()
        if let knownIncarnation = process.incarnation, let latest = gateway.node.topology.incarnation(of: node),
            latest > knownIncarnation
        {
            process.registeredSuccessor = process.registeredSuccessor ?? latest
            if process.newestIncarnation != latest {
                process.newestIncarnation = latest
                process.newestIsDueAt = process.newestIsDueAt ?? gateway.now + MeshProcesses.giveUpTimeout
            }
        }
        if !gateway.node.hasEnded(node) { process.canEnd = true }
        let isOverdue = process.newestIsDueAt.map { $0 <= gateway.now } ?? false
        if isOverdue { process.newestIsDueAt = nil }
        processes[node] = process
        if isOverdue { disconnect(nil) }
        if gateway.node.hasEnded(node) && process.canEnd && !process.hasEnded { end(node) }
    }

    /// This node has been paused, or is in a minority.
    func noteIsolation() {
        for node in processes.filter(\.value.hasEnded).keys { processes[node]?.mayHaveMissedSuccessor = true }
    }

    func remove(_ node: NodeID) {
        let process = processes[node] ?? Process()
        if !process.hasEnded { end(node) }
        processes[node] = nil
        // A later process that never sent a frame may have acknowledged messages.
        if process.registeredSuccessor != nil || process.mayHaveMissedSuccessor { disconnect(nil) }
    }

    private func end(_ node: NodeID) {
        let process = processes[node] ?? Process()
        let now = gateway.node.instant
        processes[node] = Process(
            incarnation: process.incarnation ?? gateway.node.topology.incarnation(of: node), hasEnded: true)
        let mayHaveSkipped = router.mesh.peers.contains { $0.gatewayID.node == node && !$0.lease.isHeld(at: now) }
        disconnect(process.incarnation != nil && mayHaveSkipped ? nil : process.unannouncedConnections)
    }

    /// - Parameter connections: nil for all.
    private func disconnect(_ connections: Set<UInt64>?) {
        guard connections?.isEmpty != true else { return }
        for host in router.hostsInOrder { host.closeReliableSubscribers(among: connections) }
    }
}
