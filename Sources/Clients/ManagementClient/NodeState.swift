import ManagementFormat

/// The state of a node according to `/api/nodes`.
enum NodeState: Hashable {
    case up, down
    /// The node that was asked does not reach it, but it may be running. See `ClusterView.state(of:)`.
    case unreachable
    case drained
    /// It lost its data directory, and has restored its replicas of `whole` queues so far.
    case rejoining(whole: Int64, of: Int64)
    /// It has no connection to some other running node.
    case unlinked
    /// It cannot serve for another reason, which is in `not_ready`.
    case unready

    init(_ node: JSON) {
        guard node.isRunning else { self = .down; return }
        if node["being_drained"]?.bool == true {
            self = .drained
        } else if let progress = node["rejoining"], progress != .null {
            self = .rejoining(whole: progress["whole"]?.integer ?? 0, of: progress["queues"]?.integer ?? 0)
        } else if node["not_linked"]?.array?.isEmpty == false {
            self = .unlinked
        } else {
            self = node["not_ready"]?.string == nil && node["state"]?.string != "starting" ? .up : .unready
        }
    }

    var text: String {
        switch self {
        case .up: "up"
        case .down: "down"
        case .unreachable: "unreachable"
        case .drained: "drained"
        case .rejoining(let whole, let queues): "rejoining \(whole)/\(queues)"
        case .unlinked: "link down"
        case .unready: "not ready"
        }
    }
}
