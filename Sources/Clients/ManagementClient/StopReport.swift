package import ManagementFormat

/// The Raft groups that would have no quorum if a node stopped, with the blocking reasons.
package struct StopReport: Sendable {
    private let answer: JSON

    /// The request tells the node that it is about to stop. With `namingQueues`, it does not, and needs a login.
    package init(_ client: ManagementClient, namingQueues: Bool = false) async throws(ManagementFailure) {
        answer = try await client.get(
            ["warren", "stop-obstacles"] + (namingQueues ? ["queues"] : []), query: namingQueues ? "" : "stopping=true")
    }

    package var unreachable: [String] { (answer["unreachable"]?.array ?? []).map(\.text) }

    /// The other nodes that are drained.
    package var drained: [String] { (answer["drained"]?.array ?? []).map(\.text) }

    /// Whether every other running node is drained, or waits in a stop hook too.
    package var areOthersStopping: Bool { answer["others_stopping"]?.bool == true }

    /// Empty if the node can stop.
    package var obstacles: [StopBlockingReason] {
        StopBlockingReason.allCases.filter { answer["obstacles"]?[$0.rawValue] != nil }
    }

    package var lines: [String] { obstacles.map { "\(affected(by: $0)): \(reason(for: $0))".printable } }

    private func affected(by obstacle: StopBlockingReason) -> String {
        let affected = answer["obstacles"]?[obstacle.rawValue]
        let queueNames = (affected?["queues"]?.array ?? []).map(\.text)
        let unnamedCount = max(affected?["queue_count"]?.integer ?? 0, 0) - Int64(queueNames.count)
        var parts = affected?["metadata"]?.bool == true ? ["the cluster's metadata"] : []
        parts += queueNames
        if unnamedCount > 0 {
            parts.append(
                "\(unnamedCount) \(queueNames.isEmpty ? "" : "more ")\(unnamedCount == 1 ? "queue" : "queues")")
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
