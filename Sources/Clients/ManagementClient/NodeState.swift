import ManagementFormat

/// The state of a node according to `/api/nodes`.
enum NodeState: Hashable {
    case up, down
    /// The observer cannot reach the node, which may still be running. See `ClusterView.state(of:)`.
    case unreachable
    case drained
    /// The node lost its data directory. `whole` of its queue replicas have caught up so far.
    case rejoining(whole: Int?, of: Int?)
    /// The node has no peer link to some other running node.
    case unlinked
    /// The node cannot serve for another reason, which is in `not_ready`.
    case unready

    init(_ node: NodeStatus) {
        guard node.running else { self = .down; return }
        if node.being_drained == true {
            self = .drained
        } else if let progress = node.rejoining {
            self = .rejoining(whole: progress.whole, of: progress.queues)
        } else if node.not_linked?.isEmpty == false {
            self = .unlinked
        } else {
            self = node.not_ready == nil && node.state != "starting" ? .up : .unready
        }
    }

    var text: String {
        switch self {
        case .up: "up"
        case .down: "down"
        case .unreachable: "unreachable"
        case .drained: "drained"
        case .rejoining(let whole, let queues): "rejoining \(whole.inline)/\(queues.inline)"
        case .unlinked: "link down"
        case .unready: "not ready"
        }
    }
}
