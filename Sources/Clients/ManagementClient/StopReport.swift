package import ManagementFormat

extension StopReport {
    /// The request tells the node that it is about to stop. With `namingQueues`, it does not, and needs a login.
    package init(_ client: ManagementClient, namingQueues: Bool = false) async throws(ManagementFailure) {
        let path = ["warren", "stop-obstacles"] + (namingQueues ? ["queues"] : [])
        self = try await client.get(path, query: namingQueues ? "" : "stopping=true").decoded()
    }

    /// Empty if the node can stop.
    package var reasons: [StopBlockingReason] { StopBlockingReason.allCases.filter { obstacles[$0.rawValue] != nil } }

    package var lines: [String] { reasons.map { "\(affected(by: $0)): \(reason(for: $0))".printable } }

    private func affected(by obstacle: StopBlockingReason) -> String {
        guard let affected = obstacles[obstacle.rawValue] else { return "" }
        let unnamedCount = max(affected.queue_count, 0) - affected.queues.count
        var parts = (affected.metadata ? ["the cluster's metadata"] : []) + affected.queues
        if unnamedCount > 0 {
            let more = affected.queues.isEmpty ? "" : "more "
            parts.append("\(unnamedCount) \(more)\(unnamedCount == 1 ? "queue" : "queues")")
        }
        return parts.joined(separator: ", ")
    }

    private func reason(for obstacle: StopBlockingReason) -> String {
        let unreachable = self.unreachable.joined(separator: ", ")
        let causes: [String] = [
            unreachable.isEmpty
                ? nil : "no contact with \(unreachable); run 'warren cluster forget' for a node that will not return",
            drained.isEmpty ? nil : "drained: \(drained.joined(separator: ", "))",
        ].compactMap { $0 }
        return switch obstacle {
        case .catchingUp: "other members cannot take over yet"
        case .membersUnavailable where causes.isEmpty: "other members are not connected or have no leader"
        case .membersUnavailable: causes.joined(separator: "; ")
        case .noQuorum: "this node is not part of a quorum"
        case .tooFewMembers: "fewer than three replicas"
        }
    }
}
