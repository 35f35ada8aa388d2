package import Primitives

package enum SuspicionReason: Hashable, Sendable {
    /// Nothing has been heard of the node since the detector started.
    case neverHeard
    /// A connection to the node ended without a close frame: its process was killed, or the connection was cut.
    case linkReset
    /// The node has restarted, so its previous process is dead.
    case newIncarnation(Incarnation)
    /// No heartbeat for this long.
    case silence(Interval)
    /// The node reports an fdatasync that has been running for this long.
    case diskStall(Interval)
    /// The node reports an event loop that has been stalled for this long.
    case loopStall(Interval)
    /// The node announced a graceful shutdown, and has already transferred its leaderships.
    case stopping
}

extension SuspicionReason {
    /// Whether the node's process appears to have exited: it announced a shutdown, or its connection was reset.
    package var indicatesExit: Bool { self == .linkReset || self == .stopping }
}

/// A state change reported by the failure detector. A node alternates between up and suspected, except that a suspected
/// node is reported again when its process appears to have exited.
package enum LivenessVerdict: Hashable, Sendable {
    /// The node's process of this incarnation is alive.
    case up(NodeID, Incarnation)
    /// The node should lose its leaderships.
    case suspected(NodeID, SuspicionReason)
    /// The node has become late, or has been heard again. Queues whose clients wait for it may elect another leader.
    case late(NodeID, Bool)
    /// This node was paused for so long that other leaders may have been elected. It must give up or confirm its
    /// leaderships before it answers requests. No peer is suspected for being silent during the pause.
    case stalled(Interval)
}

extension LivenessVerdict {
    package func message(naming name: (NodeID) -> String) -> String {
        switch self {
        case .up(let node, _): "\(name(node)) is reachable"
        case .suspected(let node, let reason): "\(name(node)) is unreachable: \(reason)"
        case .late(let node, let isLate): "\(name(node)) is \(isLate ? "late" : "no longer late")"
        case .stalled(let time): "this node was paused for \(time.nanoseconds / 1_000_000) ms"
        }
    }
}

extension SuspicionReason: CustomStringConvertible {
    package var description: String {
        func milliseconds(_ time: Interval) -> String { "\(time.nanoseconds / 1_000_000) ms" }
        return switch self {
        case .neverHeard: "no heartbeat has been received from it yet"
        case .linkReset: "its process exited or its connections were reset"
        case .newIncarnation: "it was restarted"
        case .silence(let time): "no heartbeat for \(milliseconds(time))"
        case .diskStall(let time): "its disk has been stalled for \(milliseconds(time))"
        case .loopStall(let time): "its event loop has been stalled for \(milliseconds(time))"
        case .stopping: "it is shutting down"
        }
    }
}
