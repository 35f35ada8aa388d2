import ManagementFormat

/// What a node is good for at the moment, as `/api/nodes` tells it.
enum NodeState: Hashable {
    case up, down
    case drained
    /// It lost its data directory: so many of so many queues have a copy on it again.
    case rejoining(whole: Int64, of: Int64)
    /// It runs, as these do, and there is no link between them.
    case unlinked([String])
    /// Another reason, which is in `not_ready`.
    case unready

    init(_ node: JSON) {
        guard node["running"]?.bool == true else { self = .down; return }
        if node["being_drained"]?.bool == true {
            self = .drained
        } else if let progress = node["rejoining"], progress != .null {
            self = .rejoining(whole: progress["whole"]?.integer ?? 0, of: progress["queues"]?.integer ?? 0)
        } else if let others = node["not_linked"]?.array, !others.isEmpty {
            self = .unlinked(others.map(\.text))
        } else {
            self = node["not_ready"]?.string == nil ? .up : .unready
        }
    }

    /// For a column of a table.
    var text: String {
        switch self {
        case .up: "up"
        case .down: "down"
        case .drained: "out of service"
        case .rejoining(let whole, let queues): "rejoining, \(whole) of \(queues) queues"
        case .unlinked(let others): "not linked with \(others.joined(separator: ", "))"
        case .unready: "not ready"
        }
    }
}
