package import Primitives

/// Why a node is suspected.
package enum SuspicionReason: Hashable, Sendable {
    /// Nothing has been heard of the node since the detector started.
    case neverHeard
    /// Its process closed or lost a connection without a farewell: it was killed, or something cut the connection.
    case linkReset
    /// A newer process of the node speaks; the one we knew is dead.
    case newIncarnation(Incarnation)
    /// No heartbeat for this long.
    case silence(Interval)
    /// It reports an fdatasync unfinished for this long.
    case diskStall(Interval)
    /// It reports an event loop that has not turned for this long.
    case loopStall(Interval)
    /// It said farewell: a graceful stop, leaderships already handed over.
    case stopping
}

extension SuspicionReason {
    /// Whether the process is said to have ended, by itself or by its connections.
    package var isEnd: Bool { self == .linkReset || self == .stopping }
}

/// A change of what the detector believes. An up node is suspected and then up, in turn; one that is suspected for
/// another reason is so once more when its process is said to have ended.
package enum LivenessVerdict: Hashable, Sendable {
    /// The node's process of this incarnation is alive.
    case up(NodeID, Incarnation)
    /// The node should lose its leaderships.
    case suspected(NodeID, SuspicionReason)
    /// This node itself stood still for so long that others may have replaced it. Leaderships are to be dropped or
    /// confirmed before anything is answered; no peer is suspected for the silence of that time.
    case stalled(Interval)
}

/// What the detector believes about one node.
package enum LivenessStatus: Hashable, Sendable {
    /// Neither heard nor given up yet: only between the detector's start and the first silence.
    case unknown
    case up(Incarnation)
    case suspected(SuspicionReason)
}

extension LivenessVerdict {
    /// The log message, with nodes called what `name` returns.
    func message(naming name: (NodeID) -> String) -> String {
        switch self {
        case .up(let node, _): "\(name(node)) is reachable"
        case .suspected(let node, let reason): "\(name(node)) is unreachable: \(reason)"
        case .stalled(let time): "this node was paused for \(time.nanoseconds / 1_000_000) ms"
        }
    }

    /// Whether it is something that nobody wanted.
    var isFault: Bool {
        switch self {
        case .up, .suspected(_, .neverHeard), .suspected(_, .stopping), .suspected(_, .newIncarnation): false
        case .suspected, .stalled: true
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
