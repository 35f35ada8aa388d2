import Gateway
import GatewayHost
import NodeRuntime
import Topology

/// Runs this node's read-modify-write metadata changes one at a time, so that each sees the previous one's result.
actor ChangeSerializer {
    private var lastTask: Task<Void, Never>?

    func perform<Value: Sendable>(_ change: @escaping @Sendable () async throws -> Value) async throws -> Value {
        let previousTask = lastTask
        let task = Task {
            await previousTask?.value
            return try await change()
        }
        lastTask = Task { _ = await task.result }
        return try await task.value
    }
}

/// A metadata command, and the state that must be unchanged for it to apply.
struct ConditionalChange: Sendable {
    var basis: TopologyPrecondition
    var command: TopologyCommand
}

extension NodeView {
    /// The maximum number of attempts at a change that keeps conflicting with concurrent ones.
    private static let maxAttempts = 100

    /// Proposes a read-modify-write change after this node's earlier ones, and rebuilds it after a conflict.
    func proposeWithRetry(_ change: @escaping @Sendable (NodeBroker) throws -> ConditionalChange) async throws
        -> TopologyOutcome
    {
        try await changeSerializer.perform {
            var outcome = try await propose(change)
            for _ in 1..<NodeView.maxAttempts where outcome == .stale { outcome = try await propose(change) }
            return outcome
        }
    }

    /// Proposes a change that applies only if the state it was built on is unchanged.
    func propose(_ change: @escaping @Sendable (NodeBroker) throws -> ConditionalChange) async throws -> TopologyOutcome
    {
        try await propose { broker -> TopologyCommand in
            let conditionalChange = try change(broker)
            return .ifUnchanged(conditionalChange.basis, conditionalChange.command)
        }
    }
}
