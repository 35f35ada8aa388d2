import Gateway
import NodeRuntime
import Topology

/// Changes that depend on what is there, made by this node one after the other: each sees what those before it did.
actor ChangeSerializer {
    private var last: Task<Void, Never>?

    /// Waits for the changes that came before, and makes this one.
    func perform<Value: Sendable>(_ change: @escaping @Sendable () async throws -> Value) async throws -> Value {
        let before = last
        let task = Task {
            await before?.value
            return try await change()
        }
        last = Task { _ = await task.result }
        return try await task.value
    }
}

/// A change of the metadata, and what it was built on.
struct ConditionalChange: Sendable {
    var basis: TopologyBasis
    var command: TopologyCommand
}

extension NodeView {
    /// Attempts of a change that others keep coming before.
    private static let attempts = 100

    /// As `propose`, for a change that is built on what is there: behind those that were asked of this node before, and
    /// built anew when one through another node came first.
    func amend(_ change: @escaping @Sendable (NodeBroker) throws -> ConditionalChange) async throws -> TopologyOutcome {
        try await changeSerializer.perform {
            var outcome = try await propose(change)
            for _ in 1..<NodeView.attempts where outcome == .stale { outcome = try await propose(change) }
            return outcome
        }
    }

    /// Makes a change unless somebody has changed its basis.
    func propose(_ change: @escaping @Sendable (NodeBroker) throws -> ConditionalChange) async throws -> TopologyOutcome
    {
        try await propose { broker -> TopologyCommand in
            let amendment = try change(broker)
            guard broker.topology.isEnabled(.conditionalChanges) else { return amendment.command }
            return .ifUnchanged(amendment.basis, amendment.command)
        }
    }
}
