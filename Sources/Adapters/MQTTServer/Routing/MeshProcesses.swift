import Gateway
import Primitives
import Topology

/// Follows the processes of the other nodes, and disconnects the clean subscribers that may have missed a message
/// which one of them has acknowledged.
///
/// A running process reports what it has dropped. This type covers what it cannot report: messages that ended with it,
/// and messages for subscriptions that it was not told of in time.
final class MeshProcesses {
    enum Sender {
        case current
        /// A new process, which has no streams yet.
        case successor
        /// A process that has been replaced. Its frame was delayed.
        case outdated
    }

    private struct Process {
        /// Nil if the node has never been heard.
        var incarnation: Incarnation?
        /// False while the node's verdict that a process has ended may be about an earlier one.
        var canEnd = true
        var hasEnded = false
        /// The first later process that the metadata has shown.
        var registered: Incarnation?
        /// The last such process, and the time until which it may stay unheard. The time is nil once it has passed.
        var newest: Incarnation?
        var newestIsDueAt: Instant?
        /// Whether this node has been paused or in a minority since the end, and may have overlooked a later process.
        var mayHaveOverlooked = false
        /// Until then, frames with a lower incarnation come from its predecessor.
        var overlapsUntil = Instant.zero
        /// The connections that got a SUBACK packet while the node was skipped.
        var unannounced: Set<UInt64> = []
    }

    /// How long a process may stay unheard before its report of a gap is no longer waited for.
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
    func mayBeRunning(_ node: NodeID) -> Bool { !hasEnded(node) || processes[node]?.registered != nil }

    /// A gateway of this node has been unreachable for `giveUpTimeout`, and may never report what it has skipped.
    func giveUp(on node: NodeID) {
        guard !hasEnded(node), incarnation(of: node) != nil || router.voters.contains(node) else { return }
        disconnect(nil)
    }

    /// A subscription has been confirmed although this node may not know it.
    func skipped(_ node: NodeID, for session: MQTTSession) {
        processes[node, default: Process()].unannounced.insert(session.id)
    }

    func forget(_ session: MQTTSession) {
        // A filtered copy of the dictionary would share the sets, and each removal would then copy one.
        let nodes = Array(processes.keys)
        for node in nodes { processes[node]?.unannounced.remove(session.id) }
    }

    /// A frame has arrived.
    func heard(_ incarnation: Incarnation, of node: NodeID) -> Sender {
        let process = processes[node] ?? Process()
        guard let known = process.incarnation, known != incarnation else {
            if process.incarnation == nil || process.hasEnded || !process.unannounced.isEmpty {
                follow(incarnation, of: node)
                disconnect(process.unannounced)
            }
            return .current
        }
        guard known < incarnation || gateway.now >= process.overlapsUntil else { return .outdated }
        if !process.hasEnded { end(node) }
        // A process in between may have acknowledged messages without ever hearing of these subscribers.
        if process.mayHaveOverlooked || process.registered ?? incarnation != incarnation { disconnect(nil) }
        follow(incarnation, of: node)
        processes[node]?.overlapsUntil = gateway.now + MeshProcesses.relayDelay
        return .successor
    }

    private func follow(_ incarnation: Incarnation, of node: NodeID) {
        processes[node] = Process(
            incarnation: incarnation, canEnd: !gateway.node.hasEnded(node),
            overlapsUntil: processes[node]?.overlapsUntil ?? .zero)
    }

    /// Checks whether a node's process has ended or has been replaced.
    func review(_ node: NodeID) {
        guard gateway.node.hasEnded(node) || processes[node] != nil else { return }
        var process = processes[node] ?? Process()
        if let known = process.incarnation, let latest = gateway.node.topology.incarnation(of: node), latest > known {
            process.registered = process.registered ?? latest
            if process.newest != latest {
                process.newest = latest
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
        for node in processes.filter(\.value.hasEnded).keys { processes[node]?.mayHaveOverlooked = true }
    }

    func remove(_ node: NodeID) {
        let process = processes[node] ?? Process()
        if !process.hasEnded { end(node) }
        processes[node] = nil
        // A later process that was never heard may have acknowledged messages.
        if process.registered != nil || process.mayHaveOverlooked { disconnect(nil) }
    }

    private func end(_ node: NodeID) {
        let process = processes[node] ?? Process()
        let now = gateway.node.instant
        processes[node] = Process(
            incarnation: process.incarnation ?? gateway.node.topology.incarnation(of: node), hasEnded: true)
        let mayHaveSkipped = router.mesh.peers.contains { $0.gatewayID.node == node && !$0.lease.isHeld(at: now) }
        disconnect(process.incarnation != nil && mayHaveSkipped ? nil : process.unannounced)
    }

    /// - Parameter connections: nil for all.
    private func disconnect(_ connections: Set<UInt64>?) {
        guard connections?.isEmpty != true else { return }
        for host in router.hostsInOrder { host.closeReliableSubscribers(among: connections) }
    }
}
